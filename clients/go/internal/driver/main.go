// Command driver lets the conformance tests use the library (clients/conformance/README.md).
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"fanfare"
)

type line = map[string]any

type command struct {
	fanfare.PublishOptions
	Do, As, Topic, From, Throws, Secret, Subject string
	URLs, Tokens                                 []string
	Patience, Slow                               int
	Cursors                                      bool
	Data                                         any
	Bytes                                        []byte `json:"data_base64"`
	Expected                                     string `json:"expect_value"`
	Rights                                       fanfare.Rights
}

func main() {
	var client *fanfare.Client
	ctx, cancels := context.Background(), map[string]context.CancelFunc{}
	input := json.NewDecoder(os.Stdin)
	input.UseNumber()
	for {
		var c command
		if input.Decode(&c) != nil || (c.Do == "close" && c.As == "") {
			c.say("closed", line{}, nil)
			return
		}
		switch c.Do {
		case "connect":
			var err error
			client, err = fanfare.New(c.config())
			c.say("status", line{}, err)
		case "subscribe":
			ctx, cancel := context.WithCancel(ctx)
			cancels[c.As] = cancel
			go func() { c.say("done", line{}, client.Subscribe(ctx, c.Topic, c.From, c.handler())) }()
		case "close":
			cancels[c.As]()
		case "publish":
			if c.ExpectValue = c.Expected; c.Bytes != nil {
				c.Data = c.Bytes
			}
			ack, err := client.Publish(ctx, c.Topic, c.Data, &c.PublishOptions)
			c.say("acked", line{"position": ack.Position, "reached": ack.Reached, "duplicate": ack.Duplicate}, err)
		case "state":
			state, err := client.State(ctx, c.Topic)
			c.say("state", line{"cursor": state.Cursor, "position": state.Position(c.Set)}, err)
		case "grant":
			token, err := fanfare.Grant(c.Secret, c.Subject, c.Rights, time.Hour)
			c.say("granted", line{"token": token, "segment": fanfare.Segment(c.Subject)}, err)
		}
	}
}

func (c command) config() fanfare.Config {
	config := fanfare.Config{URLs: c.URLs, Key: c.Key, Timeout: time.Duration(c.Patience) * time.Millisecond}
	if c.Tokens != nil {
		var calls atomic.Int32
		config.Token = func(context.Context) (string, error) {
			if token := c.Tokens[min(int(calls.Add(1)), len(c.Tokens))-1]; token != "throw" {
				return token, nil
			}
			return "", errors.New("no token")
		}
	}
	return config
}

func (c command) handler() fanfare.Handler {
	return fanfare.Handler{
		Ready: func(head string) { c.say("ready", line{"head": head}, nil) },
		Message: func(m fanfare.Message) error {
			var data any = string(m.Data)
			if strings.Contains(m.ContentType, "json") {
				data = json.RawMessage(m.Data)
			}
			c.say("message", line{
				"topic": m.Topic, "position": m.Position, "data": data, "data_base64": m.Data, "tags": m.Tags, "by": m.By,
				"content_type": m.ContentType, "event": m.Event, "end": m.End, "set": m.Set, "unset": m.Unset,
			}, nil)
			time.Sleep(time.Duration(c.Slow) * time.Millisecond)
			if c.Throws != "" && c.Throws == string(m.Data) {
				return errors.New("the handler failed")
			}
			return nil
		},
		Gap: func(g fanfare.Gap) error {
			c.say("gap", line{"topic": g.Topic, "reason": g.Reason, "from": g.From, "to": g.To, "missed": g.Missed}, nil)
			return nil
		},
		Cursor: func(cursor string) error {
			if c.Cursors {
				c.say("cursor", line{"cursor": cursor}, nil)
			}
			return nil
		},
	}
}

func (c command) say(saw string, fields line, err error) {
	if err != nil && err != context.Canceled {
		f := &fanfare.Failure{Code: "thrown"}
		errors.As(err, &f)
		fields = line{"code": f.Code, "outcome": f.Outcome, "detail": err.Error(), "key": f.Key, "position": f.Position}
		if saw != "done" {
			saw = "failed"
		}
	}
	fields["saw"], fields["as"] = saw, c.As
	maps.DeleteFunc(fields, func(name string, value any) bool { return value == "" && name != "data" })
	text, _ := json.Marshal(fields)
	fmt.Println(string(text))
}
