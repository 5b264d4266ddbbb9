//! The query parameters of a handshake.

use crate::Refusal;
use hulse_model::number::whole;
use std::time::Duration;

/// Decoded query parameters. Of a repeated one the first counts, and unknown ones are ignored, as in
/// Pulsar.
pub struct Parameters(pub Vec<(String, String)>);

impl Parameters {
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        Some(&self.0.iter().find(|(key, _)| key == name)?.1)
    }

    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.text(name)
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn parse<T>(
        &self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, Refusal> {
        let invalid =
            || Refusal::invalid(format!("Invalid query params: {name} must be {expected}"));
        self.text(name)
            .map(|text| parse(text).ok_or_else(invalid))
            .transpose()
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u32>, Refusal> {
        self.parse(name, "a number from 0 to 4294967295", whole)
    }

    pub(crate) fn millis(&self, name: &str) -> Result<Option<Duration>, Refusal> {
        Ok(self
            .number(name)?
            .map(|it| Duration::from_millis(it.into())))
    }

    /// The first choice is the default.
    pub(crate) fn choice<T: Copy, const N: usize>(
        &self,
        name: &str,
        choices: [(&str, T); N],
    ) -> Result<T, Refusal> {
        let expected = choices.map(|(name, _)| name).join(" or ");
        let chosen = self.parse(name, &expected, |text| {
            choices.into_iter().find(|it| it.0 == text)
        })?;
        Ok(chosen.unwrap_or(choices[0]).1)
    }
}
