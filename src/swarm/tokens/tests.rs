//! Listing and revoking tokens, including those that older versions have stored.

use super::*;
use crate::testing::{founder, now};

const HOUR: Duration = Duration::from_secs(3600);

fn issue(tokens: &Tokens, identity: &Identity, uses: u32, creator: &str) -> Token {
    let by = Actor { who: creator.to_owned(), from: "test".to_owned() };
    let terms = TokenLimits { now: now(), lifetime: HOUR, uses };
    tokens.issue(identity, Vec::new(), terms, &by).unwrap()
}

#[tokio::test]
async fn only_usable_tokens_are_listed() {
    let host = founder();
    let (tokens, pin) = (&host.tokens, host.identity.pin());
    let token = issue(tokens, &host.identity, 2, "local");
    let uses_left = |pin, now| -> Vec<u32> {
        tokens.usable(pin, now).unwrap().iter().map(|token| token.uses_left).collect()
    };
    assert_eq!(uses_left(pin, now()), [2]);
    assert!(uses_left(pin, WallSeconds(now().0 + HOUR.as_secs())).is_empty(), "expired");
    assert!(uses_left([0; 32], now()).is_empty(), "the CA was rotated");
    tokens.consume(&token.secret, TokenClaim::Host, &"h2".into(), now()).unwrap();
    assert_eq!(uses_left(pin, now()), [1]);
    tokens.consume(&token.secret, TokenClaim::Host, &"h3".into(), now()).unwrap();
    assert!(uses_left(pin, now()).is_empty(), "used up");
}

#[tokio::test]
async fn token_stays_revoked_after_a_refund() {
    let host = founder();
    let (tokens, user) = (&host.tokens, HostId::from("h2"));
    let token = issue(tokens, &host.identity, 1, "local");
    tokens.consume(&token.secret, TokenClaim::Host, &user, now()).unwrap();
    assert_eq!(tokens.revoke(&token.id()).unwrap().len(), 1);
    tokens.refund(&token.secret, &user).unwrap();
    let refused = tokens.consume(&token.secret, TokenClaim::Host, &user, now());
    assert!(matches!(refused, Err(RedeemError::Revoked)), "{refused:?}");
}

#[tokio::test]
async fn legacy_token_creator_is_found_in_the_audit_log() {
    let host = founder();
    let bob = Dependencies { operators: vec!["00aa".into()], ..Dependencies::default() };
    let browser = Dependencies { session: Some(String::new()), ..Dependencies::default() };
    for (creator, expected) in
        [("bob (00aa)", bob), ("bob (browser)", browser), ("local", Dependencies::default())]
    {
        let token = issue(&host.tokens, &host.identity, 1, creator);
        let old = serde_json::json!({"expires": u64::MAX, "uses": 1, "users": [creator]});
        let stored = host.tokens.store.transact(Durability::Synced, |change| {
            change.batch.put(TOKENS, &token.secret.hash(), json(&old));
            Ok(())
        });
        stored.unwrap();
        let found = host.tokens.used_by(&creator.into()).unwrap().remove(0);
        assert_eq!((found.created_by.as_str(), found.dependencies), (creator, expected));
        assert_eq!(found.is_since_start, None);
    }
}
