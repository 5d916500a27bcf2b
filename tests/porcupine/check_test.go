package main

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func at(offset uint64) position { return position{7, offset} }

// The operations of story, by index.
const (
	emptyHead = iota
	first
	second
	lateWriter
	winner
	loser
	refusal
	storedSilently
	neverStored
	head
	state
	final
)

// story returns a correct history of one topic, in which one operation follows the other.
func story(topic string) []operation {
	all := []message{{at(1), "first", "", ""}, {at(2), "second", "", ""}, {at(3), "winner", "a", ""}, {at(4), "stored", "", ""}}
	ops := []operation{
		emptyHead:      {Kind: readHead, Outcome: done, Position: position{5, 0}},
		first:          {Kind: publish, Data: "first", Outcome: done, Position: at(1)},
		second:         {Kind: publishIf, Data: "second", Expect: at(1), Outcome: done, Position: at(2)},
		lateWriter:     {Kind: publishIf, Data: "late", Expect: at(1), Outcome: conflict, Position: at(2)},
		winner:         {Kind: setIf, Data: "winner", Set: "a", Outcome: done, Position: at(3)},
		loser:          {Kind: setIf, Data: "loser", Set: "a", Outcome: conflict, Position: at(3)},
		refusal:        {Kind: publish, Data: "refused", Outcome: refused},
		storedSilently: {Kind: publish, Data: "stored", Outcome: open},
		neverStored:    {Kind: publish, Data: "never", Outcome: open},
		head:           {Kind: readHead, Outcome: done, Position: at(3)},
		state:          {Kind: readState, Outcome: done, Position: at(3), Items: []message{all[2]}},
		final:          {Kind: readLog, Outcome: done, Position: at(4), Items: all},
	}
	for i := range ops {
		ops[i].Topic, ops[i].Call, ops[i].Return = topic, time.Duration(10*i), time.Duration(10*i+5)
	}
	return ops
}

// stories returns enough of them for a verdict.
func stories() (history []operation) {
	for i := range 30 {
		history = append(history, story(fmt.Sprint("t", i))...)
	}
	return history
}

func expect(t *testing.T, history []operation, want verdict, part string) {
	t.Helper()
	if got, why := check(history, time.Minute, t.TempDir()); got != want || !strings.Contains(why, part) {
		t.Fatalf("%v: %s", got, why)
	}
}

func TestACorrectHistoryIsAccepted(t *testing.T) {
	expect(t, stories(), linearizable, "0 of 30 states were stale; 30 edited histories were rejected")
}

func TestAStaleStateIsOnlyCounted(t *testing.T) {
	h := stories()
	h[state].Position, h[state].Items = at(2), nil
	expect(t, h, linearizable, "1 of 30 states were stale")
}

func TestAHeadMayLackAConcurrentWrite(t *testing.T) {
	h := stories()
	h[head].Position, h[head].Call = at(2), h[winner].Call+1
	expect(t, h, linearizable, "")
}

func TestEditedHistoriesAreRejected(t *testing.T) {
	var h []operation
	for name, edit := range map[string]func(){
		"an acked message is lost":    func() { h[neverStored].Outcome, h[neverStored].Position = done, at(5) },
		"two acks name one position":  func() { h[refusal].Outcome, h[refusal].Position = done, at(3) },
		"a later write comes first":   func() { h[first].Call, h[first].Return = h[second].Return+1, h[second].Return+2 },
		"a refused message is stored": func() { h[final].Items[3].Data = "refused" },
		"a key is stored twice":       func() { h[final].Items[3].Data = "first" },
		"a payload changes":           func() { h[final].Items[0].Data = "other" },
		"the log lacks its start":     func() { h[final].Items = h[final].Items[1:] },
		"the log lacks its end":       func() { h[final].Items = h[final].Items[:3] },
		"the epoch changes":           func() { h[head].Position.epoch++ },
		"a head is stale":             func() { h[head].Position = at(2) },
		"a head is ahead":             func() { h[emptyHead].Position = at(1) },
		"expect is ignored":           func() { h[second].Expect = position{} },
		"expect_value is ignored":     func() { h[winner].Expect = at(1) },
		"a conflict has no reason":    func() { h[lateWriter].Expect = at(2) },
		"a conflict misreports":       func() { h[loser].Position = at(2) },
		"a state lacks a value":       func() { h[state].Items = nil },
		"a state has a wrong value":   func() { h[state].Items[0].Data = "loser" },
		"a value is above its head":   func() { h[state].Position = at(2) },
	} {
		t.Run(name, func(t *testing.T) {
			h = stories()
			edit()
			expect(t, h, violated, "topic t0: see ")
		})
	}
}

// lockStory returns a history in which Anna's lock expires, Ben takes it, and Anna's late write is refused.
func lockStory() []operation {
	all := []message{{at(1), "anna", lockName, ""}, {at(2), "", "", lockName}, {at(3), "ben", lockName, ""}}
	ops := []operation{
		{Kind: setIf, Data: "anna", Set: lockName, Outcome: done, Position: at(1)},
		{Kind: setIf, Data: "ben", Set: lockName, Outcome: done, Position: at(3)},
		{Kind: setIf, Data: "late", Set: lockName, Expect: at(1), Outcome: conflict, Position: at(3)},
		{Kind: readLog, Outcome: done, Position: at(3), Items: all},
	}
	for i := range ops {
		ops[i].Topic, ops[i].Call, ops[i].Return = "lock", valueAge*time.Duration(i), valueAge*time.Duration(i)+5
	}
	return append(ops, stories()...)
}

func TestALockPassesOnOnlyAfterItsAge(t *testing.T) {
	expect(t, lockStory(), linearizable, "2 locks were taken, and 1 values expired")
	early := lockStory()
	early[1].Call, early[1].Return = valueAge-10, valueAge-5
	expect(t, early, violated, "topic lock")
	both := lockStory()
	both[2].Outcome, both[2].Position = done, at(4)
	expect(t, both, violated, "topic lock")
}

func TestTooLittleEvidenceIsNoPass(t *testing.T) {
	expect(t, nil, inconclusive, "only 0 operations")
	expect(t, story("t"), inconclusive, "only 9 operations")
	h := stories()
	expect(t, h[:len(h)-1], inconclusive, "no final read")
	h[len(h)-1].Return = time.Hour
	expect(t, h, inconclusive, "only 270 operations completed in 3600 s")
	h = stories()
	for i := state; i < len(h); i += final + 1 {
		h[i].Outcome = refused
	}
	expect(t, h, inconclusive, "kind state")
}

func TestAStalledRecordingIsNoPass(t *testing.T) {
	h := stories()
	for i := range 30 {
		h = append(h, story(fmt.Sprint("more", i))...)
	}
	h[len(h)-1].Return = 4 * time.Minute
	expect(t, h, linearizable, "")
	h[len(h)-1].Return = 6 * time.Minute
	expect(t, h, inconclusive, "no write was acked for 360 s")
}

func TestATimeoutIsNoPass(t *testing.T) {
	// To reject this head, the search would have to try every order of the open writes.
	h := []operation{{Kind: readHead, Outcome: done, Position: at(99), Call: 1, Return: 2}}
	for i := range 30 {
		h = append(h, operation{Kind: publish, Data: fmt.Sprint(i), Outcome: open})
	}
	for _, timeout := range []time.Duration{0, 20 * time.Millisecond} {
		if got, why := check(h, timeout, t.TempDir()); got != inconclusive || !strings.Contains(why, "timed out") {
			t.Errorf("%v: %s", got, why)
		}
	}
}
