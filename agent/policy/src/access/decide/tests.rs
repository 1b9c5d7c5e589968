use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::ServicePortId;

use super::*;
use crate::Semantics;
use crate::{
    Authorizer, AuthorizerProtocol, ClientIdentity, Glob, HttpSettings, PolicyTarget,
    SecurityPolicies, Selection,
};

fn policies(all: Vec<(PolicyAction, Vec<Attribute>)>) -> SecurityPolicies {
    let policy = |(index, (action, conditions)): (usize, (PolicyAction, Vec<Attribute>))| {
        let when = conditions
            .into_iter()
            .map(|attribute| Condition::new(attribute, false));
        let rule = AuthorizationRule {
            when: when.collect(),
            ..AuthorizationRule::default()
        };
        let selection = Selection::Pods([].into());

        let policy = AuthorizationPolicy {
            selection,
            action,
            is_dry_run: false,
            shared: None,
            rules: vec![rule],
        };
        (format!("p{index}").into(), Arc::new(policy))
    };

    let of_shop = all.into_iter().enumerate().map(policy).collect();
    let service = ServicePortId {
        service: "opa/opa".parse().unwrap(),
        port: NonZeroU16::MIN,
    };
    let opa = Authorizer::new(service, AuthorizerProtocol::Grpc, Duration::ZERO);
    let authorizers = Arc::new([("opa".to_owned(), opa)].into());

    SecurityPolicies {
        rules: [("shop".into(), of_shop)].into(),
        authorizers,
        ..SecurityPolicies::default()
    }
}

#[test]
fn semantics_decide_about_hosts_paths_and_tokens_before_an_authorizer() {
    let glob = |text: &str| vec![Glob::try_from(text.to_owned()).unwrap()];
    let request = Request {
        authority: "shop.example:8080".to_owned(),
        path: "/a/../b".to_owned(),
        ..Request::default()
    };

    let with = |semantics, action, attribute| {
        let http = HttpSettings::new(semantics, None);
        SecurityPolicies {
            http,
            ..policies(vec![(action, vec![attribute])])
        }
        .effective(&"shop".parse().unwrap(), PolicyTarget::Pod(None))
    };

    let allowed = Verdict::Allowed;
    let denied = Verdict::Denied;

    for (action, attribute, expected) in [
        (
            PolicyAction::Allow,
            Attribute::Host(glob("shop.example")),
            [allowed, denied],
        ),
        (
            PolicyAction::Allow,
            Attribute::Host(glob("shop.example:*")),
            [allowed, allowed],
        ),
        (
            PolicyAction::Deny,
            Attribute::Host(glob("shop.example")),
            [denied, denied],
        ),
        (
            PolicyAction::Allow,
            Attribute::Path(vec![Text::Exact("/b".to_owned())]),
            [denied, allowed],
        ),
    ] {
        let port = NonZeroU16::MIN;
        let sent = Sent::Request(&request);
        let call = Call {
            client: None,
            port,
            sent,
            connection: Connection::default(),
        };

        let verdicts = [Semantics::Isthmus, Semantics::Istio].map(|semantics| {
            let policies = with(semantics, action.clone(), attribute.clone());
            policies.decide(&"east.lab".parse().unwrap(), call).verdict
        });
        assert_eq!(verdicts, expected, "{action:?} {attribute:?}");
    }

    // No token is verified yet, so the condition would be false, and the authorizer would not
    // be asked.
    let ask = PolicyAction::Custom("opa".to_owned());
    let rules = with(Semantics::Istio, ask, Attribute::TokenSubject(glob("*")))
        .http
        .custom
        .enforced
        .clone();
    assert_eq!(rules.unwrap()[0].rule, AuthorizationRule::default());
}

#[test]
fn verdict_names_the_rule_or_depends_on_what_is_unknown() {
    let glob = |text: &str| vec![Glob::try_from(text.to_owned()).unwrap()];
    let web = || {
        Attribute::Identity(vec![ClientIdentity::Namespace(Glob::Exact(
            "web".to_owned(),
        ))])
    };

    let get = || Attribute::Method(glob("GET"));
    let claim = Attribute::Claim(vec!["a".to_owned()], glob("b"));

    let request = Request {
        method: "GET".to_owned(),
        path: "/".to_owned(),
        ..Request::default()
    };

    let post = Request {
        method: "POST".to_owned(),
        ..request.clone()
    };
    let ask = PolicyAction::Custom("opa".to_owned());

    for (rules, sent, expected) in [
        (vec![], Sent::Any, (Verdict::Allowed, "no policy denies it")),
        (
            vec![(PolicyAction::Allow, vec![web()])],
            Sent::Any,
            (Verdict::Allowed, "p0, rule 1"),
        ),
        (
            vec![(PolicyAction::Allow, vec![web(), get()])],
            Sent::Any,
            (Verdict::Depends, "p0, rule 1"),
        ),
        (
            vec![(PolicyAction::Allow, vec![get()])],
            Sent::Request(&post),
            (Verdict::Denied, "no policy allows it"),
        ),
        (
            vec![(PolicyAction::Allow, vec![get()])],
            Sent::Tcp,
            (Verdict::Denied, "no policy allows it"),
        ),
        (
            vec![(PolicyAction::Deny, vec![get()])],
            Sent::Tcp,
            (Verdict::Denied, "p0, rule 1"),
        ),
        (
            vec![(PolicyAction::Deny, vec![get()])],
            Sent::Request(&request),
            (Verdict::Denied, "p0, rule 1"),
        ),
        (
            vec![
                (PolicyAction::Allow, vec![get()]),
                (PolicyAction::Allow, vec![web()]),
            ],
            Sent::Any,
            (Verdict::Allowed, "p1, rule 1"),
        ),
        (
            vec![(PolicyAction::Allow, vec![claim])],
            Sent::Request(&request),
            (Verdict::Depends, "p0, rule 1"),
        ),
        (
            vec![(ask, vec![web()])],
            Sent::Any,
            (Verdict::Depends, "opa decides"),
        ),
        (
            vec![(PolicyAction::Custom("unknown".to_owned()), vec![])],
            Sent::Any,
            (Verdict::Denied, ""),
        ),
        (
            vec![(PolicyAction::Audit, vec![])],
            Sent::Any,
            (Verdict::Allowed, "no policy denies it"),
        ),
    ] {
        let shop = "shop".parse().unwrap();
        let own = "east.lab".parse().unwrap();
        let client = "spiffe://east.lab/ns/web/sa/web".parse().unwrap();

        let call = Call {
            connection: Connection::default(),
            client: Some(&client),
            port: NonZeroU16::MIN,
            sent,
        };

        let policies = policies(rules);
        let decision = policies
            .effective(&shop, PolicyTarget::Pod(None))
            .decide(&own, call);
        assert_eq!(decision.verdict, expected.0, "{policies:?} {sent:?}");
        assert!(decision.reason.ends_with(expected.1), "{decision:?}");
    }
}
