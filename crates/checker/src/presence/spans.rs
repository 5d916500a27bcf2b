//! Intervals of the run's time, in ns, and sets of intervals.

/// A millisecond and a second, in ns.
pub(super) const MS: u64 = 1_000_000;
pub(super) const SECOND: u64 = 1_000 * MS;
/// The end time of anything that outlives the run. It is small enough that sums do not overflow.
pub(super) const NEVER: u64 = u64::MAX / 4;

/// Converts milliseconds to ns, capped so that sums do not overflow.
pub(super) fn ns(ms: u64) -> u64 {
    ms.min(u32::MAX.into()) * MS
}

/// A closed interval of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) from: u64,
    pub(super) to: u64,
}

impl Span {
    pub(super) fn new(from: u64, to: u64) -> Self {
        Self { from, to }
    }

    /// Returns this span with its start moved earlier by `by`.
    pub(super) fn earlier(self, by: u64) -> Self {
        Self::new(self.from.saturating_sub(by), self.to)
    }
}

/// Sorted spans that do not overlap or touch.
#[derive(Debug, Default)]
pub(super) struct Spans(Vec<Span>);

impl FromIterator<Span> for Spans {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        let mut spans: Vec<Span> = spans.into_iter().filter(|it| it.from <= it.to).collect();
        spans.sort_unstable();
        spans.dedup_by(|next, last| {
            let touches = next.from <= last.to;
            if touches {
                last.to = last.to.max(next.to);
            }
            touches
        });
        Self(spans)
    }
}

impl Spans {
    pub(super) fn iter(&self) -> impl Iterator<Item = Span> {
        self.0.iter().copied()
    }

    /// Returns the spans that have not ended at `t`.
    pub(super) fn since(&self, t: u64) -> impl Iterator<Item = Span> {
        let first = self.0.partition_point(|span| span.to < t);
        self.0[first..].iter().copied()
    }

    /// Returns the spans that have started by `t`, latest first.
    pub(super) fn until(&self, t: u64) -> impl Iterator<Item = Span> {
        let end = self.0.partition_point(|span| span.from <= t);
        self.0[..end].iter().rev().copied()
    }

    pub(super) fn touches(&self, span: Span) -> bool {
        let next = self.since(span.from).next();
        next.is_some_and(|next| next.from <= span.to)
    }

    /// Returns the span that contains all of `span`.
    pub(super) fn around(&self, span: Span) -> Option<Span> {
        self.until(span.from).next().filter(|it| it.to >= span.to)
    }

    /// Returns the parts of `span` that these spans do not cover.
    pub(super) fn gaps(&self, span: Span) -> Vec<Span> {
        let (mut gaps, mut from) = (Vec::new(), span.from);
        for next in self.since(from).take_while(|next| next.from <= span.to) {
            gaps.extend((from < next.from).then_some(Span::new(from, next.from)));
            from = next.to;
        }
        gaps.extend((from < span.to).then_some(Span::new(from, span.to)));
        gaps
    }

    /// Returns when a timer of length `time` that starts at `t` expires, if it pauses during these
    /// spans.
    pub(super) fn after(&self, mut t: u64, mut time: u64) -> u64 {
        for rest in self.since(t) {
            let free = rest.from.saturating_sub(t);
            if free >= time {
                break;
            }
            (t, time) = (rest.to, time - free);
        }
        t + time
    }

    /// Like `after`, but going backwards from `t`.
    pub(super) fn before(&self, mut t: u64, mut time: u64) -> u64 {
        for rest in self.until(t) {
            let free = t.saturating_sub(rest.to);
            if free >= time {
                break;
            }
            (t, time) = (rest.from, time - free);
        }
        t.saturating_sub(time)
    }
}

/// Spans that may overlap, stored for counting.
#[derive(Debug)]
pub(super) struct Tally {
    begins: Vec<u64>,
    ends: Vec<u64>,
}

impl FromIterator<Span> for Tally {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        let spans = spans.into_iter().filter(|span| span.from <= span.to);
        let (mut begins, mut ends): (Vec<u64>, Vec<u64>) =
            spans.map(|span| (span.from, span.to)).unzip();
        begins.sort_unstable();
        ends.sort_unstable();
        Self { begins, ends }
    }
}

impl Tally {
    /// Returns the number of spans that overlap `span`.
    pub(super) fn touching(&self, span: Span) -> u64 {
        self.begun_but_not_ended(span.to, span.from)
    }

    /// Returns a lower bound on the number of spans that contain all of `span`.
    pub(super) fn around(&self, span: Span) -> u64 {
        self.begun_but_not_ended(span.from, span.to)
    }

    fn begun_but_not_ended(&self, begun: u64, ended: u64) -> u64 {
        let begun = self.begins.partition_point(|t| *t <= begun);
        begun.saturating_sub(self.ends.partition_point(|t| *t < ended)) as u64
    }
}
