//! Compiles regular expressions within limits on work and memory.
//!
//! Each becomes a complete DFA, which takes one step for each byte of a topic whatever the
//! expression is. An expensive one is thus refused when it arrives, and cannot slow down delivery.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use regex_automata::dfa::{Automaton as _, StartKind, dense};
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::problem::invalid;

/// The limit on each stage of compiling one expression.
const MAX_STAGE_BYTES: usize = 128 << 10;
/// The work for one request or token. Work is the DFA's bytes times the NFA's states, because each
/// transition is computed from a set of those states.
const MAX_WORK: usize = 64 << 20;
/// The memory for all patterns of a registry, and how much of it unused automata may keep.
const MAX_BYTES: usize = 64 << 20;
const CACHE_BYTES: u64 = 8 << 20;

pub(super) struct Automaton {
    dfa: dense::DFA<Vec<u32>>,
    work: usize,
    memory: OwnedSemaphorePermit,
}

impl Automaton {
    pub(super) fn matches(&self, text: &str) -> bool {
        let input = Input::new(text).anchored(Anchored::Yes);
        matches!(self.dfa.try_search_fwd(&input), Ok(Some(_)))
    }
}

/// What one request or token has compiled. Cached automata count too, so that all nodes accept the
/// same requests.
#[derive(Default)]
pub(in crate::mercure) struct Budget {
    work: usize,
    compiled: BTreeMap<String, Arc<Automaton>>,
}

#[derive(Clone)]
struct ByMemory;

impl Weighter<String, Arc<Automaton>> for ByMemory {
    fn weight(&self, regex: &String, automaton: &Arc<Automaton>) -> u64 {
        (regex.len() + automaton.memory.num_permits()) as u64
    }
}

pub(super) struct Automata {
    cache: Cache<String, Arc<Automaton>, ByMemory>,
    memory: Arc<Semaphore>,
}

impl Automata {
    pub(super) fn new() -> Self {
        Self {
            cache: Cache::with_weighter(256, CACHE_BYTES, ByMemory),
            memory: Arc::new(Semaphore::new(MAX_BYTES)),
        }
    }

    pub(super) fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Refusal> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.memory
            .clone()
            .try_acquire_many_owned(bytes)
            .map_err(|_| {
                let why = "does not fit in this node's memory for patterns: try another node";
                Refusal::new(Code::Overloaded, why).retry_after(5_000)
            })
    }

    pub(super) fn compile(
        &self,
        regex: &str,
        budget: &mut Budget,
    ) -> Result<Arc<Automaton>, Refusal> {
        if let Some(automaton) = budget.compiled.get(regex) {
            return Ok(automaton.clone());
        }
        let automaton = self
            .cache
            .get(regex)
            .map_or_else(|| self.build(regex), Ok)?;
        budget.work += automaton.work;
        if budget.work > MAX_WORK {
            return Err(invalid(
                "is too complex together with the others: use fewer or simpler patterns",
            ));
        }
        budget.compiled.insert(regex.to_owned(), automaton.clone());
        Ok(automaton)
    }

    fn build(&self, regex: &str) -> Result<Arc<Automaton>, Refusal> {
        let nfa = nfa(regex)?;
        let states = nfa.states().len();
        let config = dense::Config::new()
            .start_kind(StartKind::Anchored)
            .determinize_size_limit(Some(MAX_STAGE_BYTES))
            .dfa_size_limit(Some(MAX_STAGE_BYTES.min(MAX_WORK / states)));
        let dfa = dense::Builder::new().configure(config).build_from_nfa(&nfa);
        let dfa = dfa.map_err(|_| too_complex())?;
        let automaton = Arc::new(Automaton {
            work: dfa.memory_usage() * states,
            memory: self.reserve(size_of::<Automaton>() + dfa.memory_usage())?,
            dfa,
        });
        self.cache.insert(regex.to_owned(), automaton.clone());
        Ok(automaton)
    }
}

/// Compiles for bytes. URLs are ASCII, and Unicode classes would be large.
pub(super) fn nfa(regex: &str) -> Result<NFA, Refusal> {
    let config = NFA::config()
        .utf8(false)
        .which_captures(WhichCaptures::None)
        .nfa_size_limit(Some(MAX_STAGE_BYTES));
    let syntax = syntax::Config::new()
        .unicode(false)
        .utf8(false)
        .nest_limit(32);
    let built = NFA::compiler()
        .syntax(syntax)
        .configure(config)
        .build(regex);
    built.map_err(|error| match error.size_limit() {
        Some(_) => too_complex(),
        None => unsupported(),
    })
}

pub(super) fn unsupported() -> Refusal {
    invalid(
        "has a regular expression that is invalid, or uses look-around, backreferences or Unicode classes",
    )
}

fn too_complex() -> Refusal {
    invalid("is too complex: use fewer variables and shorter repetitions")
}
