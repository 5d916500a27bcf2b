// The workload: clients that race for a few topics, and then a final read of every topic.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// At least one for each node of the largest cluster: six storage nodes and two edge nodes.
	clients = 8
	// Topics in use at a time, so that most faults hit the leader of one.
	activeTopics = 4
	// The operations after which a topic is replaced. This bounds Porcupine's search, and is below
	// both the default retention and the limit of a poll.
	topicOperations = 200
	// Twice the time within which a cluster must recover (C26).
	finalReadTimeout = time.Minute
)

type topic struct {
	name       string
	operations int
	// The positions that clients saw last: of each value, and under "" of the head.
	seen map[string]position
	// The position with which each client last took or renewed the lock, until it learns that it has lost it.
	tokens [clients]position
}

type recorder struct {
	nodes []string
	start time.Time

	mutex  sync.Mutex
	out    *json.Encoder
	err    error
	topics []*topic
	active [activeTopics]*topic
}

func newRecorder(nodes []string, out io.Writer) *recorder {
	return &recorder{nodes: nodes, start: time.Now(), out: json.NewEncoder(out)}
}

// run performs operations until ctx ends. At each tick, all idle clients start one on the same
// topic, so that operations overlap even at a low rate.
func (r *recorder) run(ctx context.Context, tick time.Duration, values bool) {
	kinds := []kind{publish, publishIf, readHead}
	if values {
		kinds = append(kinds, setIf, readState)
	}
	var running sync.WaitGroup
	for id := range clients {
		running.Go(func() {
			for sleep(ctx, tick-time.Since(r.start)%tick) {
				r.act(ctx, id, int(time.Since(r.start)/tick)%activeTopics, kinds[rand.IntN(len(kinds))])
			}
		})
	}
	running.Wait()
}

// act performs one operation on an active topic.
func (r *recorder) act(ctx context.Context, id, slot int, k kind) outcome {
	return r.actOn(ctx, id, slot, k, []string{"a", "b", lockName, lockName}[rand.IntN(4)])
}

// actOn is like act, with the name that a set changes.
func (r *recorder) actOn(ctx context.Context, id, slot int, k kind, name string) outcome {
	t, op := r.plan(id, slot, k, name)
	op = r.perform(ctx, op)
	if op.Outcome == done || op.Outcome == conflict {
		r.mutex.Lock()
		defer r.mutex.Unlock()
		t.seen[op.Set] = op.Position
		if op.acked() {
			t.seen[""] = op.Position
		}
		if op.Set == lockName {
			t.tokens[id] = position{}
			if op.acked() {
				t.tokens[id] = op.Position
			}
		}
	}
	return op.Outcome
}

func (r *recorder) plan(id, slot int, k kind, name string) (*topic, operation) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	t := r.active[slot]
	if t == nil || t.operations == topicOperations {
		t = &topic{name: fmt.Sprint("porcupine.", len(r.topics)), seen: map[string]position{}}
		r.active[slot], r.topics = t, append(r.topics, t)
	}
	t.operations++
	op := operation{Client: id, Topic: t.name, Kind: k}
	if k.writes() {
		op.Data = fmt.Sprint(t.name, "/", t.operations)
	}
	if k == setIf {
		op.Set = name
	}
	if seen := t.seen[op.Set]; (k == publishIf || k == setIf) && seen.offset > 0 {
		op.Expect = seen
	}
	if op.Set == lockName {
		op.Expect = t.tokens[id]
	}
	return t, op
}

// perform always begins at the client's own node, so that one that is cut off keeps being asked.
func (r *recorder) perform(ctx context.Context, op operation) operation {
	c := client{r.nodes, op.Client}
	op.Call, op.Outcome = time.Since(r.start), done
	if op.Kind.writes() {
		op.Outcome = c.write(ctx, &op)
	} else if err := c.read(ctx, &op); err != nil {
		op.Outcome, op.Error = refused, err.Error()
	}
	op.Return = time.Since(r.start)
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.err == nil {
		r.err = r.out.Encode(op)
	}
	return op
}

// finish reads every topic, and returns an error if the history could not be written. If a topic
// cannot be read, it stops, and the check notices.
func (r *recorder) finish() error {
	for i, t := range r.topics {
		if !r.readAll(t.name, i) {
			break
		}
	}
	return r.err
}

func (r *recorder) readAll(topic string, id int) bool {
	ctx, cancel := context.WithTimeout(context.Background(), finalReadTimeout)
	defer cancel()
	for ; ; id++ {
		op := r.perform(ctx, operation{Client: id % clients, Topic: topic, Kind: readHead})
		op.Kind = readLog
		if op.Outcome == done && r.perform(ctx, op).Outcome == done {
			return true
		}
		if !sleep(ctx, retryPause) {
			return false
		}
	}
}
