//! Watches what fails without a request failing first: the broker's own credentials, and its clock.

use crate::overview::Problem;
use hulse_auth::jwt::Unverified;
use hulse_broker::handle::BrokerContext;
use hulse_util::expiry::{self, Validity};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime};

const INTERVAL: Duration = Duration::from_secs(5);

/// A smaller step is the usual correction of a clock.
const JUMP_SECONDS_MIN: f64 = 60.0;

/// How long a jump stays a problem.
const JUMP_MEMORY: Duration = Duration::from_secs(3600);

/// The findings of the latest check.
#[derive(Default)]
pub struct SelfCheck(Mutex<Findings>);

#[derive(Default)]
struct Findings {
    expiring: Vec<String>,
    /// The largest recent jump in seconds, which is negative for one backwards, and when it was seen.
    jump: Option<(f64, Instant)>,
}

impl SelfCheck {
    /// Checks for as long as the result is kept.
    pub fn start(context: &Arc<BrokerContext>) -> Arc<SelfCheck> {
        let check = Arc::new(SelfCheck::default());
        tokio::spawn(run(Arc::downgrade(&check), Arc::downgrade(context)));
        check
    }

    /// How many of the broker's certificates and tokens have expired, or soon will.
    pub fn expiring_credentials(&self) -> u64 {
        self.lock().expiring.len() as u64
    }

    /// The size of a recent jump of the clock, or 0.
    pub fn clock_jump_seconds(&self) -> u64 {
        self.lock()
            .jump
            .map_or(0, |(seconds, _)| seconds.abs() as u64)
    }

    pub fn problems(&self) -> Vec<Problem> {
        let findings = self.lock();
        let mut problems = Vec::new();
        for warning in &findings.expiring {
            problems.push(Problem::new("credentialsExpiring", false, warning.clone()));
        }
        if let Some((seconds, _)) = findings.jump {
            let direction = if seconds > 0.0 { "ahead" } else { "back" };
            let text = format!(
                "the clock has jumped {direction} by {:.0} s within the last hour; TTL, retention and \
                 delayed delivery follow it",
                seconds.abs()
            );
            problems.push(Problem::new("clockJumped", false, text));
        }
        problems
    }

    /// `drift` is how many seconds the wall clock has gained since the last call.
    fn on_drift(&self, drift: f64, now: Instant) {
        let mut findings = self.lock();
        findings.jump.take_if(|(_, at)| now - *at > JUMP_MEMORY);
        if drift.abs() >= JUMP_SECONDS_MIN {
            tracing::warn!("the clock has jumped by {drift:+.0} s");
            let earlier = findings.jump.map_or(0.0, |(seconds, _)| seconds);
            let largest = if drift.abs() > earlier.abs() {
                drift
            } else {
                earlier
            };
            findings.jump = Some((largest, now));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Findings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn run(check: Weak<SelfCheck>, context: Weak<BrokerContext>) {
    let (mut checked_at, mut wall_time) = (Instant::now(), SystemTime::now());
    while let (Some(check), Some(context)) = (check.upgrade(), context.upgrade()) {
        let (now, wall_now) = (Instant::now(), SystemTime::now());
        let wall_seconds = match wall_now.duration_since(wall_time) {
            Ok(elapsed) => elapsed.as_secs_f64(),
            Err(backwards) => -backwards.duration().as_secs_f64(),
        };
        check.on_drift(wall_seconds - (now - checked_at).as_secs_f64(), now);
        (checked_at, wall_time) = (now, wall_now);
        let expiring = expiring(&context).await;
        for warning in expiring
            .iter()
            .filter(|new| !check.lock().expiring.contains(new))
        {
            tracing::warn!("{warning}");
        }
        check.lock().expiring = expiring;
        drop((check, context));
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn expiring(context: &BrokerContext) -> Vec<String> {
    let (credentials, now) = (&context.broker_credentials, expiry::now());
    let mut files = context.settings.tls.certificate_files();
    if let Some((certificate, _)) = credentials.client_certificate() {
        files.add_chain(certificate);
    }
    let mut warnings = files.warnings(now);
    if let Some(token) = credentials.configured_token().await
        && let Some(validity) = validity_of(token.expose())
    {
        warnings.extend(validity.warning("the token in brokerClientAuthenticationParameters", now));
    }
    warnings
}

fn validity_of(token: &str) -> Option<Validity> {
    let texts = Unverified::decode(token).ok()?.texts();
    let claims: serde_json::Value = serde_json::from_str(texts.get(1)?).ok()?;
    Some(Validity {
        from: claims["iat"].as_f64().map(|seconds| seconds as i64),
        until: claims["exp"].as_f64()? as i64,
    })
}

#[cfg(test)]
mod tests;
