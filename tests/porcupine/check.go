// The verdict on a history. There is no order across topics, so each is checked on its own.

package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// A verdict is also the exit code.
type verdict int

const (
	linearizable verdict = iota
	violated
	inconclusive
)

func (v verdict) String() string {
	return [...]string{"linearizable", "NOT LINEARIZABLE", "INCONCLUSIVE"}[v]
}

// The shortest chaos run completes over twice as many operations.
const minCompleted = 200

// No fault lasts this long, so a longer time without an ack means that the recording has stalled.
const maxSilence = 5 * time.Minute

// check returns the verdict and a line that explains it. It draws a violation in dir.
func check(history []operation, timeout time.Duration, dir string) (verdict, string) {
	deadline := time.Now().Add(timeout)
	topics := byTopic(history)
	for _, ops := range topics {
		switch search(ops, deadline) {
		case porcupine.Illegal:
			return violated, fmt.Sprintf("topic %s: %s", ops[0].Topic, draw(ops, timeout, dir))
		case porcupine.Unknown:
			return inconclusive, "the search timed out in topic " + ops[0].Topic
		}
	}
	edits, stale, expired := 0, 0, 0
	for _, ops := range topics {
		if last := ops[len(ops)-1]; last.Kind != readLog || last.Outcome != done {
			return inconclusive, "there is no final read of topic " + last.Topic
		}
		if edited := withoutAnAck(ops); edited != nil {
			if search(edited, deadline) != porcupine.Illegal {
				return inconclusive, "an edited history was not rejected in time, in topic " + ops[0].Topic
			}
			edits++
		}
		stale += staleStates(ops)
		expired += len(expiries(ops))
	}
	counts := count(history)
	if lack := counts.lack(); lack != "" {
		return inconclusive, lack
	}
	if counts.locks > 0 && expired == 0 {
		return inconclusive, "no value has expired"
	}
	return linearizable, fmt.Sprintf("%d topics, %v; %d locks were taken, and %d values expired; %d of %d states were stale; %d edited histories were rejected",
		len(topics), counts, counts.locks, expired, stale, counts.succeeded[readState], edits)
}

func byTopic(history []operation) [][]operation {
	var topics [][]operation
	indexes := map[string]int{}
	for _, op := range history {
		i, found := indexes[op.Topic]
		if !found {
			i = len(topics)
			indexes[op.Topic], topics = i, append(topics, nil)
		}
		topics[i] = append(topics[i], op)
	}
	return topics
}

// translate omits refused operations, so that nothing explains their messages (C9). Open ones
// return after all others, where taking effect is the same as never doing so.
func translate(ops []operation) (porcupine.Model, []porcupine.Operation) {
	var epoch uint64
	var end time.Duration
	for _, op := range ops {
		if epoch == 0 && op.Position.offset > 0 {
			epoch = op.Position.epoch
		}
		end = max(end, op.Return)
	}
	var all []porcupine.Operation
	for _, op := range append(expiries(ops), ops...) {
		if op.Outcome == open {
			op.Return = end + 1
		}
		if op.Outcome != refused {
			all = append(all, porcupine.Operation{ClientId: op.Client, Input: op, Call: int64(op.Call), Return: int64(op.Return)})
		}
	}
	return topicModel(epoch), all
}

func search(ops []operation, deadline time.Time) porcupine.CheckResult {
	left := time.Until(deadline)
	if left <= 0 { // Porcupine would take that as no limit.
		return porcupine.Unknown
	}
	model, all := translate(ops)
	return porcupine.CheckOperationsTimeout(model, all, left)
}

func draw(ops []operation, timeout time.Duration, dir string) string {
	model, all := translate(ops)
	_, info := porcupine.CheckOperationsVerbose(model, all, timeout)
	path := filepath.Join(dir, "porcupine.html")
	if err := porcupine.VisualizePath(model, info, path); err != nil {
		return err.Error()
	}
	return "see " + path
}

// withoutAnAck returns a copy that lacks the last acked write, or nil if there is none.
func withoutAnAck(ops []operation) []operation {
	for i, op := range slices.Backward(ops) {
		if op.acked() {
			return slices.Concat(ops[:i], ops[i+1:])
		}
	}
	return nil
}

// staleStates counts the states that lack a message which was acked before they were requested.
func staleStates(ops []operation) (stale int) {
	for _, read := range ops {
		if read.Kind != readState || read.Outcome != done {
			continue
		}
		for _, write := range ops {
			if write.acked() && write.Return < read.Call && write.Position.offset > read.Position.offset {
				stale++
				break
			}
		}
	}
	return stale
}

type counts struct {
	outcomes         map[outcome]int
	tried, succeeded map[kind]int
	retried, locks   int
	length           time.Duration
	silence          time.Duration // The longest time without an ack.
}

func count(history []operation) counts {
	c := counts{outcomes: map[outcome]int{}, tried: map[kind]int{}, succeeded: map[kind]int{}}
	var lastAck time.Duration
	for _, op := range history {
		c.silence = max(c.silence, op.Return-lastAck)
		if op.acked() {
			lastAck = op.Return
		}
		c.outcomes[op.Outcome]++
		c.tried[op.Kind]++
		if op.Outcome == done {
			c.succeeded[op.Kind]++
		}
		if op.acked() && op.Set == lockName && op.Expect.offset == 0 {
			c.locks++
		}
		if op.Retries > 0 && op.Outcome != open {
			c.retried++
		}
		c.length = op.Return
	}
	return c
}

func (c counts) completed() int { return c.outcomes[done] + c.outcomes[conflict] }

// lack says why the history proves too little, if it does.
func (c counts) lack() string {
	if c.completed() < minCompleted || c.completed() < int(c.length.Seconds()) {
		return fmt.Sprintf("only %d operations completed in %.0f s", c.completed(), c.length.Seconds())
	}
	if c.silence > maxSilence {
		return fmt.Sprintf("no write was acked for %.0f s", c.silence.Seconds())
	}
	for kind := range c.tried {
		if c.succeeded[kind] == 0 {
			return fmt.Sprintf("no operation of the kind %s succeeded", kind)
		}
	}
	return ""
}

func (c counts) String() string {
	return fmt.Sprintf("%d operations completed (%d as conflicts, %d after a retry), %d refused, %d open",
		c.completed(), c.outcomes[conflict], c.retried, c.outcomes[refused], c.outcomes[open])
}
