use super::*;

#[tokio::test]
async fn a_valid_token_outlasts_a_failed_renewal() {
    let settings = OAuth2Settings::with_client_secret("http://127.0.0.1", "id", "secret");
    let mut flow = OAuth2::new(settings).unwrap();
    // Every request now fails before it is sent.
    flow.settings.private_key = Secret::new("data:,");
    for (age_minutes, is_valid) in [(50, true), (61, false)] {
        let age = Duration::from_mins(age_minutes);
        *flow.cached.get_mut() = Some(Cached {
            token: Secret::new("old"),
            requested_at: SystemTime::now() - age,
            lifetime: Duration::from_mins(60),
            renew_after: Duration::from_mins(45),
        });
        assert_eq!(flow.token().await.is_ok(), is_valid);
        let renew_after = flow.cached.get_mut().as_ref().unwrap().renew_after;
        assert_eq!(renew_after > age, is_valid);
    }
}
