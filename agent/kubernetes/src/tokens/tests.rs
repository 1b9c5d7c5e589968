use std::time::Duration;

use super::*;
use crate::apply::fake::{FakeApiServer, Fault};

const AUDIENCE: &str = "isthmus-agent";

fn reviewer() -> (FakeApiServer, TokenReviewer) {
    let fake = FakeApiServer::new();
    let reviewer = TokenReviewer::new(fake.client());
    (fake, reviewer)
}

#[test]
fn service_account_is_parsed_from_username() {
    let account = ServiceAccount::from_username("system:serviceaccount:mesh:gateway").unwrap();
    assert_eq!(account.to_string(), "mesh/gateway");

    let others = [
        "jane",
        "system:serviceaccount:mesh",
        "system:serviceaccount::x",
        "system:serviceaccount:a:b:c",
        "",
    ];

    assert!(
        others
            .iter()
            .all(|user| ServiceAccount::from_username(user).is_none())
    );
}

#[tokio::test(start_paused = true)]
async fn valid_token_is_reviewed_once_a_minute() {
    let (fake, reviewer) = reviewer();

    for _ in 0..5 {
        assert_eq!(
            reviewer
                .review("opaque", AUDIENCE)
                .await
                .unwrap()
                .to_string(),
            "mesh/gateway"
        );
    }

    assert_eq!(fake.calls().len(), 1);

    tokio::time::sleep(Duration::from_secs(61)).await;
    reviewer.review("opaque", AUDIENCE).await.unwrap();
    assert_eq!(fake.calls().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn token_is_not_cached_beyond_its_expiry() {
    let (fake, reviewer) = reviewer();
    let token = expiry::token_that_expires_in(Duration::from_secs(20));
    reviewer.review(&token, AUDIENCE).await.unwrap();
    tokio::time::sleep(Duration::from_secs(21)).await;
    reviewer.review(&token, AUDIENCE).await.unwrap();
    assert_eq!(fake.calls().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn invalid_token_is_cached_for_five_seconds() {
    let (fake, reviewer) = reviewer();
    for _ in 0..3 {
        assert!(matches!(
            reviewer.review("bad", AUDIENCE).await,
            Err(TokenError::Refused(_))
        ));
    }

    assert_eq!(fake.calls().len(), 1);

    tokio::time::sleep(Duration::from_secs(6)).await;
    assert!(reviewer.review("bad", AUDIENCE).await.is_err());
    assert_eq!(fake.calls().len(), 2);
    assert!(matches!(
        reviewer.review("opaque", "another").await,
        Err(TokenError::Audience(_))
    ));

    assert!(matches!(
        reviewer.review("user", AUDIENCE).await,
        Err(TokenError::NotAServiceAccount)
    ));

    for token in [String::new(), "x".repeat(20_000)] {
        assert!(matches!(
            reviewer.review(&token, AUDIENCE).await,
            Err(TokenError::Size { .. })
        ));
    }
}

#[tokio::test(start_paused = true)]
async fn failed_review_is_not_cached() {
    let (fake, reviewer) = reviewer();
    fake.inject("tokenreviews", 1, Fault::Respond(500, "{}".into(), None));
    assert!(matches!(
        reviewer.review("opaque", AUDIENCE).await,
        Err(TokenError::Unavailable(_))
    ));

    assert!(
        reviewer.review("opaque", AUDIENCE).await.is_ok(),
        "the next call asks again"
    );
}

#[tokio::test(start_paused = true)]
async fn concurrent_callers_share_a_review_and_may_be_cancelled() {
    let (fake, reviewer) = reviewer();
    fake.set_latency(Duration::from_secs(1));

    let cancelled = timeout(
        Duration::from_millis(500),
        reviewer.review("opaque", AUDIENCE),
    );

    let (cancelled, one, other) = tokio::join!(
        cancelled,
        reviewer.review("opaque", AUDIENCE),
        reviewer.review("opaque", AUDIENCE),
    );

    assert!(cancelled.is_err() && one.is_ok() && other.is_ok());
    assert_eq!(fake.calls().len(), 1);

    // Cancelled callers leave no entries behind.
    for index in 0..100 {
        let token = format!("t{index}");
        let cancelled = timeout(Duration::from_millis(1), reviewer.review(&token, AUDIENCE)).await;
        assert!(cancelled.is_err());
    }

    assert_eq!(lock(&reviewer.cache).len(), (1, 0));
    assert!(reviewer.review("fresh", AUDIENCE).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn invalid_tokens_do_not_evict_valid_ones() {
    let (fake, reviewer) = reviewer();
    reviewer.review("opaque", AUDIENCE).await.unwrap();
    fake.set_latency(Duration::ZERO);
    for index in 0..cache::MAX_ENTRIES + 100 {
        let _ = reviewer.review(&format!("bad{index}"), AUDIENCE).await;
    }

    assert!(lock(&reviewer.cache).len().0 <= cache::MAX_ENTRIES);

    let requests = fake.calls().len();
    reviewer.review("opaque", AUDIENCE).await.unwrap();
    assert_eq!(fake.calls().len(), requests);
}

#[tokio::test(start_paused = true)]
async fn known_token_stays_valid_during_an_outage_until_it_expires() {
    let (fake, reviewer) = reviewer();
    let token = expiry::token_that_expires_in(Duration::from_secs(600));
    reviewer.review(&token, AUDIENCE).await.unwrap();

    fake.inject(
        "tokenreviews",
        usize::MAX,
        Fault::Respond(500, "{}".into(), None),
    );

    tokio::time::sleep(Duration::from_secs(300)).await;
    reviewer.review(&token, AUDIENCE).await.unwrap();
    assert!(matches!(
        reviewer.review("opaque", AUDIENCE).await,
        Err(TokenError::Unavailable(_))
    ));

    tokio::time::sleep(Duration::from_secs(301)).await;
    assert!(matches!(
        reviewer.review(&token, AUDIENCE).await,
        Err(TokenError::Unavailable(_))
    ));
}

#[tokio::test(start_paused = true)]
async fn token_in_use_is_reviewed_in_the_background() {
    let (fake, reviewer) = reviewer();
    reviewer.review("opaque", AUDIENCE).await.unwrap();
    fake.set_latency(Duration::from_millis(500));

    for _ in 0..150 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(
            reviewer
                .review("opaque", AUDIENCE)
                .now_or_never()
                .unwrap()
                .is_ok()
        );
    }

    assert_eq!(fake.calls().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn tokens_of_one_namespace_do_not_evict_those_of_another() {
    let mut cache = ReviewCache::default();
    let mut store = |token: &str, namespace: &str| {
        let account = ServiceAccount {
            namespace: namespace.to_owned(),
            name: "web".to_owned(),
            pod: None,
        };

        // The victim of an eviction by age would be the token of `shop`.
        let seconds = if namespace == "shop" { 30 } else { 60 };
        let cache_for = Some(Duration::from_secs(seconds));

        let outcome = ReviewOutcome {
            result: Ok(account),
            cache_for,
            remaining: Duration::ZERO,
        };

        drop(cache.insert_pending(
            key(token, AUDIENCE),
            std::future::pending().boxed().shared(),
        ));
        cache.finish(key(token, AUDIENCE), outcome);
    };

    store("first", "shop");
    (0..cache::MAX_ENTRIES).for_each(|index| store(&index.to_string(), "team"));
    assert_eq!(cache.len(), (cache::MAX_ENTRIES, 0));
    assert!(matches!(
        cache.find(&key("first", AUDIENCE)),
        CachedReview::Finished(Ok(_))
    ));
}
