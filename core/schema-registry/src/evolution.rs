//! Applies a compatibility strategy: which versions a schema is compared with, in which direction,
//! and what follows for the request.
//!
//! A long history is compared in several turns, so that the shard can do other work in between.

use crate::compatibility::can_read;
use crate::equality::are_equal;
use crate::schema_type::kind_name;
use crate::validation::{ValidationError, validate, validate_strictly};
use hulse_events::CompatibilityStrategy::{
    self, AlwaysCompatible, AlwaysIncompatible, Backward, BackwardTransitive, Forward,
    ForwardTransitive, Full, FullTransitive,
};
use hulse_events::{SchemaData, SchemaPurpose};

/// The steps after which a turn ends. The comparison of two schemas is never interrupted.
pub(crate) const TURN_WORK_MAX: usize = 50_000;

const UPDATES_DISABLED: &str = "Schema not found and schema auto updating is disabled.";

/// A version that is not deleted.
pub(crate) type Version<'a> = (i64, &'a SchemaData);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// This version is equal.
    Found(i64),
    /// The schema passes and is not stored.
    Accept,
    Register,
    Reject(String),
    /// The turn has ended.
    Unfinished,
}

/// The state of one request. It is valid only while the versions do not change.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The outcome of strict validation, once it has run.
    validation: Option<Result<(), ValidationError>>,
    /// The number of versions known to be different.
    different: usize,
    /// The number of versions known to be compatible.
    compatible: usize,
}

/// One turn of a request.
pub(crate) struct Evaluation<'a> {
    pub schema_id: &'a str,
    /// Oldest first.
    pub versions: &'a [Version<'a>],
    pub schema: &'a SchemaData,
    pub strategy: CompatibilityStrategy,
    pub progress: &'a mut Progress,
    /// The steps taken in this turn.
    pub work: &'a mut usize,
    /// The verdict, once the schema has been checked against stored versions.
    pub is_compatible: Option<bool>,
}

impl Evaluation<'_> {
    pub fn decide(&mut self, purpose: SchemaPurpose) -> Decision {
        if let Some(decision) = self.decide_if_invalid(purpose) {
            return decision;
        }
        let reject = |text: &str| Decision::Reject(text.to_owned());
        let has_versions = !self.versions.is_empty();
        match (purpose, self.strategy) {
            (SchemaPurpose::Find, _) => self.find().unwrap_or_else(|| reject(UPDATES_DISABLED)),
            (SchemaPurpose::Register, strategy) => {
                let found = self.find();
                found
                    .or_else(|| self.check(strategy))
                    .unwrap_or(Decision::Register)
            }
            (SchemaPurpose::Test, strategy) => self.check(strategy).unwrap_or(Decision::Accept),
            (
                SchemaPurpose::Consume {
                    is_unused: true,
                    may_register,
                },
                _,
            ) if !has_versions => {
                if may_register {
                    Decision::Register
                } else {
                    reject(UPDATES_DISABLED)
                }
            }
            (SchemaPurpose::Consume { .. }, AlwaysCompatible) => Decision::Accept,
            (SchemaPurpose::Consume { .. }, _) if !has_versions => Decision::Reject(format!(
                "Failed to add schema to an active topic with empty(BYTES) schema: new schema type {}",
                kind_name(self.schema.kind)
            )),
            (SchemaPurpose::Consume { .. }, Backward | Forward | ForwardTransitive | Full) => {
                self.check(Backward).unwrap_or(Decision::Accept)
            }
            // Pulsar refuses even a stored version here, so that no consumer with a schema can
            // subscribe.
            (SchemaPurpose::Consume { .. }, AlwaysIncompatible) => match self.find() {
                Some(Decision::Found(_)) => Decision::Accept,
                other => other
                    .or_else(|| self.check(AlwaysIncompatible))
                    .unwrap_or(Decision::Accept),
            },
            (SchemaPurpose::Consume { .. }, strategy) => {
                self.check(strategy).unwrap_or(Decision::Accept)
            }
        }
    }

    /// Handles a schema that fails strict validation, unless it equals a stored version.
    fn decide_if_invalid(&mut self, purpose: SchemaPurpose) -> Option<Decision> {
        if self.identical_version().is_some() {
            return None;
        }
        let validation = self.progress.validation.get_or_insert_with(|| {
            *self.work += self.schema.data.len() / 8;
            match purpose {
                SchemaPurpose::Consume { .. } => {
                    validate(self.schema).and_then(|()| validate_strictly(self.schema))
                }
                _ => validate_strictly(self.schema),
            }
        });
        let problem = validation.clone().err()?;
        match (self.find(), purpose) {
            (Some(Decision::Found(_)), _) => {
                self.progress.validation = Some(Ok(()));
                None
            }
            (Some(unfinished), _) => Some(unfinished),
            // As in Pulsar, it counts as a consumer without a schema where nothing would be compared.
            (None, SchemaPurpose::Consume { is_unused, .. })
                if matches!(problem, ValidationError::Invalid(_))
                    && (is_unused && self.versions.is_empty()
                        || self.strategy == AlwaysCompatible) =>
            {
                Some(Decision::Accept)
            }
            (None, _) => Some(Decision::Reject(problem.to_string())),
        }
    }

    /// Most clients send the very bytes that were stored, which needs no parsing.
    fn identical_version(&self) -> Option<i64> {
        let (mut all, schema) = (self.versions.iter(), self.schema);
        let found = all.find(|(_, known)| (known.kind, &known.data) == (schema.kind, &schema.data));
        found.map(|(version, _)| *version)
    }

    /// Looks for an equal version. `None` if there is none.
    fn find(&mut self) -> Option<Decision> {
        let schema = self.schema;
        if let Some(version) = self.identical_version() {
            return Some(Decision::Found(version));
        }
        for (version, known) in self.versions.iter().skip(self.progress.different) {
            if *self.work > TURN_WORK_MAX {
                return Some(Decision::Unfinished);
            }
            *self.work += (known.data.len() + schema.data.len()) / 8;
            if are_equal(known, schema) {
                return Some(Decision::Found(*version));
            }
            self.progress.different += 1;
        }
        None
    }

    /// Compares the schema with the versions that `rule` covers, newest first. `None` if it passes.
    fn check(&mut self, rule: CompatibilityStrategy) -> Option<Decision> {
        let count = match rule {
            AlwaysCompatible => 0,
            AlwaysIncompatible | Backward | Forward | Full => 1,
            BackwardTransitive | ForwardTransitive | FullTransitive => usize::MAX,
        };
        for version in self
            .versions
            .iter()
            .rev()
            .take(count)
            .skip(self.progress.compatible)
        {
            if *self.work > TURN_WORK_MAX {
                return Some(Decision::Unfinished);
            }
            let result = self.compare(*version, rule);
            self.is_compatible = Some(result.is_ok());
            if let Err(problem) = result {
                return Some(Decision::Reject(format!("Incompatible schema: {problem}")));
            }
            self.progress.compatible += 1;
        }
        None
    }

    fn compare(
        &mut self,
        (version, known): Version<'_>,
        rule: CompatibilityStrategy,
    ) -> Result<(), String> {
        let (schema, strategy) = (self.schema, self.strategy.name());
        if known.kind != schema.kind {
            let (old, new) = (kind_name(known.kind), kind_name(schema.kind));
            return Err(format!("exists schema type {old}, new schema type {new}"));
        }
        let stored = format!("version {version} of {}", self.schema_id);
        if rule == AlwaysIncompatible && !are_equal(known, schema) {
            return Err(format!(
                "it differs from {stored}, and strategy {strategy} allows no change"
            ));
        }
        if matches!(rule, Backward | BackwardTransitive | Full | FullTransitive) {
            can_read(known, schema, self.work).map_err(|problem| {
                format!(
                    "it cannot read data written with {stored} (strategy {strategy}): {problem}"
                )
            })?;
        }
        if matches!(rule, Forward | ForwardTransitive | Full | FullTransitive) {
            can_read(schema, known, self.work).map_err(|problem| {
                format!(
                    "{stored} cannot read data written with it (strategy {strategy}): {problem}"
                )
            })?;
        }
        Ok(())
    }
}
