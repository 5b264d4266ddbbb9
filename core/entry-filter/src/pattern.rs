//! Patterns, and what one may cost.
//!
//! A text is followed through states that are made as texts need them. Most patterns get by with a few; some need a new
//! one for each character, and making those is what takes long. So states are paid for, and there is room for few. A
//! text that needs more is followed another way, which is slow and whose cost is known before: if it is too much, the
//! pattern says nothing of the text.

use crate::tree::{EvalError, WorkBudget};
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use regex_automata::util::pool::Pool;
use regex_automata::{Input, MatchError, MatchErrorKind};
use std::error::Error;
use std::fmt::{self, Debug, Formatter};

/// Memory that one pattern may take as it was written, bytes.
const PATTERN_BYTES_MAX: usize = 128 * 1024;

/// Longest text that a pattern is held against, bytes.
const TEXT_BYTES_MAX: usize = 1024;

/// Room for the states that texts need, bytes. To fill it takes about half of what judging an entry may cost.
const STATES_BYTES_MAX: usize = 16 * 1024;

/// Ordinary patterns need fewer states. The rows that say where each leads are cheap to make, and have room of their own: with
/// Unicode's digits and letters they are much larger than the states.
const ROWS_MAX: usize = 256;

/// The smallest state takes so much, its row apart, bytes.
const STATE_BYTES_MIN: usize = 48;

/// What is kept for each part of the pattern whatever the texts are, bytes.
const NFA_STATE_BYTES: usize = 24;

/// Making a state, for each of its bytes.
const STATE_BYTE_COST: usize = 32;

/// Following a text through states, for each byte.
const DFA_BYTE_COST: usize = 8;

/// Following it the slow way, for each byte and each part of the pattern.
const PIKE_VM_BYTE_COST: usize = 8;

/// A pattern, ready for use.
pub(crate) struct Pattern {
    text: Box<str>,
    dfa: DFA,
    pike_vm: PikeVM,
    /// What says where one state leads, bytes.
    row_bytes: usize,
    /// What states take before there is one, bytes.
    empty_bytes: usize,
    /// One for each thread that judges at the same time.
    caches: Pool<Cache, Box<dyn Fn() -> Cache + Send + Sync>>,
}

impl Debug for Pattern {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "Pattern({:?})", self.text)
    }
}

impl Pattern {
    /// Reads a pattern, or says what is wrong with it.
    pub fn new(text: &str) -> Result<Pattern, String> {
        let limits = thompson::Config::new()
            .nfa_size_limit(Some(PATTERN_BYTES_MAX))
            .which_captures(WhichCaptures::None);
        let mut compiler = thompson::Compiler::new();
        let nfa = compiler.configure(limits).build(text);
        let nfa: NFA = nfa.map_err(|error| match (error.size_limit(), error.source()) {
            (Some(limit), _) => format!("it exceeds the size limit of {limit} bytes"),
            (None, Some(source)) => source.to_string(),
            (None, None) => error.to_string(),
        })?;
        let row_bytes = size_of::<u32>() << nfa.byte_classes().stride2();
        let config = DFA::config()
            // Where words end is known of ASCII only: other texts go the slow way.
            .unicode_word_boundary(true)
            .cache_capacity(
                STATES_BYTES_MAX + NFA_STATE_BYTES * nfa.states().len() + ROWS_MAX * row_bytes,
            )
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.clone());
        let dfa = dfa.map_err(|error| error.to_string())?;
        let pike_vm = PikeVM::new_from_nfa(nfa).map_err(|error| error.to_string())?;
        let pool_dfa = dfa.clone();
        Ok(Pattern {
            text: text.into(),
            row_bytes,
            empty_bytes: dfa.create_cache().memory_usage(),
            dfa,
            pike_vm,
            caches: Pool::new(Box::new(move || pool_dfa.create_cache())),
        })
    }

    /// Whether it is found in a text.
    pub fn is_match(&self, text: &str, work: &WorkBudget) -> Result<bool, EvalError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(EvalError);
        }
        work.spend(text.len() * DFA_BYTE_COST)?;
        let mut cache = self.caches.get();
        let was_used = cache.memory_usage() > self.empty_bytes;
        let mut found = self.search_dfa(text, &mut cache, work);
        if was_used
            && let Err(error) = &found
            && matches!(error.kind(), MatchErrorKind::GaveUp { .. })
        {
            // Others may have filled the room: what a text comes to must not depend on those before it.
            cache.reset(&self.dfa);
            found = self.search_dfa(text, &mut cache, work);
        }
        found.or_else(|_| {
            let nfa_states = self.pike_vm.get_nfa().states().len();
            work.spend(text.len() * nfa_states * PIKE_VM_BYTE_COST)?;
            Ok(self
                .pike_vm
                .is_match(&mut self.pike_vm.create_cache(), text))
        })
    }

    fn search_dfa(
        &self,
        text: &str,
        cache: &mut Cache,
        work: &WorkBudget,
    ) -> Result<bool, MatchError> {
        let before = cache.memory_usage();
        let text = Input::new(text).earliest(true);
        let found = self.dfa.try_search_fwd(cache, &text);
        let added_bytes = cache.memory_usage().saturating_sub(before);
        let rows = added_bytes / (self.row_bytes + STATE_BYTES_MIN) * self.row_bytes;
        work.spend_saturating((added_bytes - rows) * STATE_BYTE_COST);
        Ok(found?.is_some())
    }
}
