// Operations as HTTP requests, following docs/protocol.md.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// Short, so that a client makes several attempts during one fault.
	requestTimeout = 3 * time.Second
	// Below requestTimeout, so that the node's own claims about an outcome are tested.
	nodeTimeoutSeconds = "2"
	retryPause         = 250 * time.Millisecond
	// Half of the dedup_age that the topics must have.
	maxKeyAge = 30 * time.Minute
)

var transport = &http.Transport{MaxIdleConnsPerHost: clients}

// A response has the members of acks, errors, polls and states.
type response struct {
	Code, Outcome, Advice, Cursor string
	Position, Head, Value         position
	Topics                        map[string]struct{ Head position }
	Items                         []message
	More                          bool
}

// A client performs one operation, and moves to the next node after each failure.
type client struct {
	nodes []string
	node  int
}

// send makes exactly one attempt: a POST if there is a body, and otherwise a GET.
func (c *client) send(ctx context.Context, route string, query url.Values, header http.Header, body string) (r response, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer func() {
		cancel()
		if err != nil {
			c.node++
		}
	}()
	address := c.nodes[c.node%len(c.nodes)] + "/v1/" + route + "?" + query.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return r, err
	}
	if body != "" {
		// If net/http could rewind the body, it would silently repeat a request that has an
		// Idempotency-Key, and a refusal could hide an attempt that was stored.
		request.Body, request.ContentLength = io.NopCloser(strings.NewReader(body)), int64(len(body))
		request.Method, request.Header = http.MethodPost, header
	}
	received, err := transport.RoundTrip(request)
	if err != nil {
		return r, err
	}
	defer received.Body.Close()
	if err := json.NewDecoder(received.Body).Decode(&r); err != nil {
		return response{}, fmt.Errorf("%s: %w", received.Status, err)
	}
	if received.StatusCode != http.StatusOK {
		return r, fmt.Errorf("%d %s", received.StatusCode, r.Code)
	}
	return r, nil
}

// write repeats a write with its key until the outcome is known.
func (c *client) write(ctx context.Context, op *operation) outcome {
	query := url.Values{"topic": {op.Topic}, "timeout": {nodeTimeoutSeconds}}
	if op.Kind != publish {
		query.Set(string(op.Kind), op.Expect.String())
	}
	if op.Kind == setIf {
		query.Set("set", op.Set)
	}
	for first := time.Now(); ; op.Retries++ {
		age := time.Since(first)
		header := http.Header{"Idempotency-Key": {op.Data}, "Idempotency-Age": {fmt.Sprint(age.Milliseconds())}}
		r, err := c.send(ctx, "publish", query, header, op.Data)
		if err == nil {
			op.Position = r.Position
			return done
		}
		// A conflict settles earlier attempts too. None was stored, because the key is checked first,
		// and none will be, because past positions never return. Only the absence of a value does.
		if r.Code == "expectation_failed" {
			if op.Kind == setIf && op.Expect.offset == 0 && op.Retries > 0 {
				return open
			}
			op.Position = r.Head
			if op.Kind == setIf {
				op.Position = r.Value
			}
			return conflict
		}
		op.Error = err.Error()
		// Any other refusal says nothing about earlier attempts.
		if op.Retries == 0 && (r.Outcome == "not_placed" || neverConnected(err)) {
			return refused
		}
		if r.Advice == "give_up" || age > maxKeyAge || !sleep(ctx, retryPause) {
			return open
		}
	}
}

func neverConnected(err error) bool {
	failure, found := errors.AsType[*net.OpError](err)
	return found && failure.Op == "dial"
}

func (c *client) read(ctx context.Context, op *operation) error {
	query := url.Values{"topic": {op.Topic}}
	switch op.Kind {
	case readHead:
		query.Set("from", "latest")
		r, err := c.send(ctx, "poll", query, nil, "")
		op.Position = r.Topics[op.Topic].Head
		return err
	case readState:
		r, err := c.send(ctx, "state", query, nil, "")
		op.Position, op.Items = r.Head, r.Items
		return err
	}
	// Only min_position makes such a poll fresh (C23). A gap becomes an item that no log has.
	query.Set("min_position", op.Position.String())
	query.Set("from", "earliest")
	for head := int(op.Position.offset); len(op.Items) < head; {
		query.Set("limit", fmt.Sprint(head-len(op.Items)))
		r, err := c.send(ctx, "poll", query, nil, "")
		if err != nil || len(r.Items) == 0 && !r.More {
			return err
		}
		op.Items = append(op.Items, r.Items...)
		query.Set("cursor", r.Cursor)
	}
	return nil
}

// sleep returns false if ctx has ended.
func sleep(ctx context.Context, length time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(length):
	}
	return ctx.Err() == nil
}
