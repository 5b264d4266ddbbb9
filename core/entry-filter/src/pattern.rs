//! Regular expressions with bounded matching cost.
//!
//! Matching uses a lazy DFA. Most patterns need few states, but some need a new one per character,
//! and building states dominates the cost. New states are therefore charged to the work budget, and
//! the state cache is small. Input that overflows the cache falls back to the slower PikeVM, whose
//! cost is known in advance. If that exceeds the budget, evaluation fails.

use crate::tree::{EvalError, WorkBudget};
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use regex_automata::util::pool::Pool;
use regex_automata::{Input, MatchError, MatchErrorKind};
use std::error::Error;
use std::fmt::{self, Debug, Formatter};

/// Maximum size of the compiled NFA, in bytes.
const PATTERN_BYTES_MAX: usize = 128 * 1024;

/// Maximum input length, in bytes.
const TEXT_BYTES_MAX: usize = 1024;

/// Cache capacity for DFA states, in bytes. Filling it takes about half of an entry's work budget.
const STATES_BYTES_MAX: usize = 16 * 1024;

/// Cache capacity for transition table rows; ordinary patterns need fewer. Rows are counted
/// separately because they are cheap to build but, with Unicode classes, much larger than the
/// states.
const ROWS_MAX: usize = 256;

/// Minimum size of a DFA state without its transition row, in bytes.
const STATE_BYTES_MIN: usize = 48;

/// Fixed cache overhead per NFA state, in bytes.
const NFA_STATE_BYTES: usize = 24;

/// Cost of building a DFA state, per byte of the state.
const STATE_BYTE_COST: usize = 32;

/// Cost of DFA matching, per input byte.
const DFA_BYTE_COST: usize = 8;

/// Cost of PikeVM matching, per input byte and NFA state.
const PIKE_VM_BYTE_COST: usize = 8;

/// A compiled regular expression.
pub(crate) struct Pattern {
    text: Box<str>,
    dfa: DFA,
    pike_vm: PikeVM,
    /// Size of one state's transition row, in bytes.
    row_bytes: usize,
    /// Memory usage of an empty cache, in bytes.
    empty_bytes: usize,
    /// One cache per concurrently evaluating thread.
    caches: Pool<Cache, Box<dyn Fn() -> Cache + Send + Sync>>,
}

impl Debug for Pattern {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "Pattern({:?})", self.text)
    }
}

impl Pattern {
    /// Compiles a pattern, or returns an error message.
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
            // The DFA handles word boundaries for ASCII input only; other input falls back to the
            // PikeVM.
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

    /// Whether the pattern matches anywhere in `text`.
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
            // Earlier inputs may have filled the cache. Retry with an empty one so that the result
            // does not depend on them.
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
