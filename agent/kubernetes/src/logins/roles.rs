//! Asks the API server which role its RBAC rules give to a user.
//!
//! A role is the verb `use` on the resource `roles`, which exists only in rules. Its name is
//! `viewer`, `operator`, `operator:CLUSTER` or `admin`.

use std::collections::BTreeSet;

use federation_model::{ClusterId, User, UserRole};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec,
};
use k8s_openapi::api::certificates::v1::CertificateSigningRequestSpec;
use kube::api::PostParams;
use kube::{Api, Client};

use crate::connect::ApiServerError;

/// Maximum number of concurrent access reviews.
const MAX_CONCURRENT: usize = 8;
/// The API group of the resource `roles`. It is not the group of the CRDs, because a wildcard for
/// the CRDs would then grant each role.
pub const ROLE_GROUP: &str = "login.isthmus.dev";

/// The user who has created `request`, with the highest role up to `wanted`. The API server sets
/// the user's name and groups in a request, and they cannot change.
pub(super) async fn authorize(
    client: &Client,
    request: &CertificateSigningRequestSpec,
    wanted: UserRole,
    clusters: Vec<ClusterId>,
) -> Result<Option<User>, ApiServerError> {
    let user = |role: UserRole| {
        User::new(
            request.username.clone().unwrap_or_default(),
            role.min(wanted),
        )
    };

    for role in [UserRole::Admin, UserRole::Operator] {
        if may_use(client, request, role.to_string()).await? {
            return Ok(Some(user(role)));
        }
    }

    let reviews = stream::iter(clusters).map(|cluster| async move {
        let is_allowed =
            may_use(client, request, format!("{}:{cluster}", UserRole::Operator)).await?;
        Ok::<_, ApiServerError>(is_allowed.then_some(cluster))
    });
    let reviewed: Vec<Option<ClusterId>> = reviews.buffered(MAX_CONCURRENT).try_collect().await?;
    let allowed: BTreeSet<ClusterId> = reviewed.into_iter().flatten().collect();

    if !allowed.is_empty() && wanted >= UserRole::Operator {
        return Ok(Some(User {
            clusters: allowed,
            ..user(UserRole::Operator)
        }));
    }
    if !allowed.is_empty() || may_use(client, request, UserRole::Viewer.to_string()).await? {
        return Ok(Some(user(UserRole::Viewer)));
    }
    Ok(None)
}

async fn may_use(
    client: &Client,
    request: &CertificateSigningRequestSpec,
    name: String,
) -> Result<bool, ApiServerError> {
    let review = SubjectAccessReview {
        spec: SubjectAccessReviewSpec {
            user: request.username.clone(),
            uid: request.uid.clone(),
            groups: request.groups.clone(),
            extra: request.extra.clone(),
            resource_attributes: Some(ResourceAttributes {
                group: Some(ROLE_GROUP.to_owned()),
                resource: Some("roles".to_owned()),
                verb: Some("use".to_owned()),
                name: Some(name),
                ..ResourceAttributes::default()
            }),
            non_resource_attributes: None,
        },
        ..SubjectAccessReview::default()
    };

    let api: Api<SubjectAccessReview> = Api::all(client.clone());
    let review = api.create(&PostParams::default(), &review).await;
    let review = review.map_err(|error| ApiServerError::from_kube(&error))?;

    Ok(review.status.is_some_and(|status| status.allowed))
}
