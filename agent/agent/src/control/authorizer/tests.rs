use std::sync::Mutex;

use futures::FutureExt;
use futures::future::BoxFuture;
use tonic::codegen::http::header::AUTHORIZATION;

use super::*;

/// Returns the same result for every token.
#[derive(Debug)]
struct FakeReviewer(Mutex<fn() -> Result<AccountName, TokenReviewError>>);

impl ReviewToken for FakeReviewer {
    fn review<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<TokenOwner, TokenReviewError>> {
        let result = *self.0.lock().unwrap();
        async move { result().map(|account| TokenOwner { account, pod: None }) }.boxed()
    }
}

fn gateway_account() -> Result<AccountName, TokenReviewError> {
    Ok("isthmus-system/isthmus-gateway".parse().unwrap())
}

#[tokio::test(start_paused = true)]
async fn open_stream_ends_when_its_token_becomes_invalid() {
    let reviewer = Arc::new(FakeReviewer(Mutex::new(gateway_account)));
    let accounts = BTreeSet::from([gateway_account().unwrap()]);
    let authorizer = CallAuthorizer::new(
        Arc::clone(&reviewer) as _,
        accounts,
        &mut Registry::default(),
    );

    let mut headers = HeaderMap::new();
    headers.insert(AUTHORIZATION, "Bearer secret".parse().unwrap());
    let call = authorizer.authorize(&headers, None).await.unwrap();
    assert!(!format!("{call:?} {authorizer:?}").contains("secret"));

    let revoked = call.clone().revoked();
    tokio::pin!(revoked);
    let hours = Duration::from_secs(3 * 3_600);
    assert!(tokio::time::timeout(hours, &mut revoked).await.is_err());

    *reviewer.0.lock().unwrap() = || Err(TokenReviewError::Unavailable("unreachable".into()));
    assert!(
        tokio::time::timeout(hours, &mut revoked).await.is_err(),
        "an outage ends no stream"
    );

    *reviewer.0.lock().unwrap() = || Err(TokenReviewError::Invalid("pod deleted".into()));
    let status = tokio::time::timeout(REVIEW_INTERVAL, &mut revoked)
        .await
        .unwrap();
    assert_eq!(status.code(), tonic::Code::Unauthenticated);
    assert_eq!(authorizer.refusals(CallRefusal::InvalidToken), 1);
    assert_eq!(authorizer.refusals(CallRefusal::ReviewUnavailable), 0);

    *reviewer.0.lock().unwrap() = || Err(TokenReviewError::Expired);
    call.revoked().await;
    assert_eq!(
        CallRefusal::ALL
            .map(|reason| authorizer.refusals(reason))
            .iter()
            .sum::<u64>(),
        1,
        "expiry is routine"
    );
}

/// Reviews 16 tokens at a time, and never finishes an invented one.
#[derive(Debug)]
struct SlowReviewer(tokio::sync::Semaphore);

impl ReviewToken for SlowReviewer {
    fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<TokenOwner, TokenReviewError>> {
        Box::pin(async move {
            let _permit = self.0.acquire().await;
            if token == "invented" {
                std::future::pending::<()>().await;
            }
            gateway_account().map(|account| TokenOwner { account, pod: None })
        })
    }
}

#[test]
fn invented_tokens_of_one_source_do_not_delay_another() {
    let reviewer = Arc::new(SlowReviewer(tokio::sync::Semaphore::new(16)));
    let authorizer =
        CallAuthorizer::new(reviewer, BTreeSet::new(), &mut Registry::default()).for_all_accounts();
    let [invented, valid] = ["Bearer invented", "Bearer valid"]
        .map(|value| HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())]));

    let mut flood: Vec<_> = (0..1_000)
        .map(|_| {
            authorizer
                .authorize(&invented, "2001:db8::1".parse().ok())
                .boxed()
        })
        .collect();

    assert!(
        flood
            .iter_mut()
            .all(|request| request.now_or_never().is_none())
    );

    assert!(
        authorizer
            .authorize(&valid, "2001:db8::2".parse().ok())
            .now_or_never()
            .unwrap()
            .is_ok()
    );

    drop(flood);
    assert!(authorizer.queues.unwrap().is_empty());
}

#[test]
fn only_a_single_well_formed_bearer_token_is_accepted() {
    let headers = |values: &[&str]| {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(AUTHORIZATION, value.parse().unwrap());
        }
        headers
    };

    assert_eq!(bearer_token(&headers(&["Bearer abc.def"])), Some("abc.def"));
    assert_eq!(bearer_token(&headers(&["bearer abc"])), Some("abc"));

    let long = format!("Bearer {}", "x".repeat(MAX_TOKEN_BYTES + 1));
    for invalid in [
        &[][..],
        &["abc"],
        &["Bearer "],
        &["Bearer  abc"],
        &["Bearer a b"],
        &["Basic abc"],
        &["Bearer a", "Bearer a"],
        &[&long],
    ] {
        assert_eq!(bearer_token(&headers(invalid)), None, "{invalid:?}");
    }
}
