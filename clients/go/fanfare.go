// Package fanfare publishes to and subscribes to a fanfare cluster, reads the state of topics,
// and signs tokens.
package fanfare

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	attemptTimeout = 10 * time.Second // Twice the time in which a node responds.
	pollWait       = 25 * time.Second // Below the idle timeout of common proxies.
	maxRenewals    = 3                // More new tokens in a row would be rejected too.
)

var (
	headerSyntax  = regexp.MustCompile(`^[ -~]*$`)
	startSyntax   = regexp.MustCompile(`^([a-z]{1,12}(:.*)?|\d+-\d+)$`)
	patternSyntax = regexp.MustCompile(`^((\*|[^*>. ]+)\.)*(\*|>|[^*>. ]+)$`)
)

// Outcome says whether the message of a failed call was stored.
type Outcome string

// The outcomes of a [Failure].
const (
	NotPlaced Outcome = "not_placed" // This call did not store the message, and never will.
	Unknown   Outcome = "unknown"    // The message may have been stored.
	None      Outcome = "none"       // The call was not a publish.
)

// Failure is an error that remains after all safe retries.
type Failure struct {
	Code     string
	Outcome  Outcome
	Detail   string
	Key      string // The idempotency key of the publish.
	Position string // With idempotency_mismatch, the position of the message that has the key.
	cause    error
}

func (f *Failure) Error() string { return "fanfare: " + f.Code + ": " + f.Detail }

func (f *Failure) Unwrap() error { return f.cause }

// Config configures a [Client]. Only URLs is required.
type Config struct {
	URLs []string // The nodes, or their load balancer.
	Key  string   // An API key, or a fixed token.
	// Token is called for the first request, and whenever a node has rejected its last result.
	Token     func(context.Context) (string, error)
	Timeout   time.Duration     // The limit of Publish and State, with retries. The default is 30 s.
	Transport http.RoundTripper // For a private certificate authority, or a proxy.
	Logger    *slog.Logger      // Receives repeated failures and unhandled gaps.
}

// Client is safe for concurrent use.
type Client struct {
	config Config
	node   atomic.Uint32
	token  atomic.Pointer[string]
}

// New returns a client, without contacting a node.
func New(config Config) (*Client, error) {
	if len(config.URLs) == 0 || slices.ContainsFunc(config.URLs, isInvalidURL) {
		return nil, errors.New("fanfare: give URLs such as http://127.0.0.1:8080")
	}
	if !headerSyntax.MatchString(strings.TrimSpace(config.Key)) {
		return nil, errors.New("fanfare: the key must be printable ASCII")
	}
	config.URLs = slices.Clone(config.URLs)
	config.Timeout = cmp.Or(config.Timeout, 30*time.Second)
	config.Logger = cmp.Or(config.Logger, slog.Default())
	if config.Transport == nil {
		// The default transport keeps two connections, so concurrent calls would keep opening more.
		config.Transport = &http.Transport{
			Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: 64, IdleConnTimeout: pollWait,
			TLSHandshakeTimeout: attemptTimeout,
			// With HTTP/2, retries would share the connection that has gone silent.
			DialContext: (&net.Dialer{Timeout: attemptTimeout}).DialContext, ForceAttemptHTTP2: false,
		}
	}
	client := &Client{config: config}
	client.node.Store(rand.Uint32N(uint32(len(config.URLs))))
	return client, nil
}

func isInvalidURL(text string) bool {
	parsed, err := url.Parse(text)
	return err != nil || parsed.Host == "" || (parsed.Scheme != "http" && parsed.Scheme != "https")
}

// PublishOptions are the optional parts of a message.
type PublishOptions struct {
	Key         string // The idempotency key. The default is a random one.
	Event       string
	Tags        map[string]string
	Author      string
	Expect      string // Publishes only if this position is the topic's head.
	End         string // Ends the topic: "done", "failed" or "stopped".
	Set, Unset  string // The name of the value that the message becomes, or removes.
	ExpectValue string // Publishes only if that value has this position. See [State.Position].
	ContentType string
}

// Ack confirms that a message is stored. Duplicate means that its key was published before.
type Ack struct {
	Position, Reached string
	Duplicate         bool
}

// Publish stores a message once, however often it has to retry. A string is sent as text, a []byte
// as it is, nil as an empty message, and anything else as JSON. The options may be nil.
// Every error is a [*Failure].
func (c *Client) Publish(ctx context.Context, topic string, data any, options *PublishOptions) (Ack, error) {
	o := cmp.Or(options, &PublishOptions{})
	body, contentType, err := encode(data)
	if !headerSyntax.MatchString(o.Key + o.ContentType) {
		err = errors.New("the key and the content type must be printable ASCII")
	}
	if err != nil {
		return Ack{}, &Failure{Code: "invalid_argument", Outcome: NotPlaced, Detail: err.Error(), cause: err}
	}
	query := url.Values{
		"topic": {topic}, "event": {o.Event}, "author": {o.Author}, "expect": {o.Expect},
		"end": {o.End}, "set": {o.Set}, "unset": {o.Unset}, "expect_value": {o.ExpectValue},
	}
	maps.DeleteFunc(query, func(_ string, values []string) bool { return values[0] == "" })
	for name, value := range o.Tags {
		if strings.Contains(name, ":") {
			return Ack{}, &Failure{Code: "invalid_argument", Outcome: NotPlaced, Detail: "the name of a tag cannot contain a colon"}
		}
		query.Add("tag", name+":"+value)
	}
	key := cmp.Or(o.Key, fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()))
	reply, err := c.call(ctx, &request{
		route: "publish", query: query, key: key, body: body, contentType: cmp.Or(o.ContentType, contentType),
	})
	return reply.Ack, err
}

func encode(data any) (body []byte, contentType string, err error) {
	switch data := data.(type) {
	case nil:
		return encode("")
	case string:
		return []byte(data), "text/plain; charset=utf-8", nil
	case []byte:
		return data, "application/octet-stream", nil
	}
	body, err = json.Marshal(data)
	return body, "application/json", err
}

// Message is a message of a topic. Data is its text, its bytes, or its JSON for [json.Unmarshal].
type Message struct {
	Topic, Position            string
	Time                       time.Time
	Data                       []byte `json:"data_base64"`
	ContentType                string `json:"content_type"`
	Tags                       map[string]string
	Event, By, End, Set, Unset string
}

// Gap reports that the messages after From, up to To, are gone. Missed is nil if their number is
// not known. A gap of a whole pattern has no topic and no positions.
type Gap struct {
	Topic, Reason, From, To string
	Missed                  *uint64
}

// Handler receives the events of a subscription, one at a time. Each function is optional.
// An error ends the subscription, and the cursor stays before the item that caused it.
type Handler struct {
	Ready   func(head string) // Every message that is published from now on will arrive.
	Message func(Message) error
	Gap     func(Gap) error           // Without it, gaps are logged.
	Cursor  func(cursor string) error // All items before this cursor are handled, so it can be saved.
}

// Subscribe delivers the messages of a topic or pattern once and in order, through any outage.
// It starts at from: a saved cursor, a position, "latest" (or ""), "earliest", "first", "last:N" or
// "time:TIME". It returns nil when the topic has ended, and otherwise the error of the context, that
// of the handler, or a [*Failure].
func (c *Client) Subscribe(ctx context.Context, topic, from string, handler Handler) error {
	kind, cursor := "topic", ""
	if strings.ContainsAny(topic, "*>") {
		kind = "pattern"
	}
	if from = cmp.Or(strings.TrimSpace(from), "latest"); !startSyntax.MatchString(from) {
		from, cursor = "latest", from
	}
	reader := reader{Handler: handler, isPattern: kind == "pattern", logger: c.config.Logger.With("subscription", topic)}
	// The first poll does not wait, so that the subscription has a cursor before it is ready.
	for wait := time.Duration(0); ; wait = pollWait {
		query := url.Values{kind: {topic}, "from": {from}, "cursor": {cursor}}
		page, err := c.call(ctx, &request{route: "poll", query: query, wait: wait})
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		status := cmp.Or(page.Topics[topic], page.Patterns[topic])
		if wait == 0 && cursor != "" && status.Answer == "latest" {
			return &Failure{Code: "bad_cursor", Outcome: None, Detail: "the cursor is not one of " + topic}
		}
		if wait == 0 && handler.Ready != nil {
			handler.Ready(status.Head)
		}
		if err = reader.deliver(ctx, page.Items); err == nil && page.Cursor != cursor && handler.Cursor != nil {
			err = handler.Cursor(page.Cursor)
		}
		if err != nil || status.End != "" {
			return err
		}
		cursor = page.Cursor
	}
}

// CursorFile is the path of a file that keeps the cursor of one subscription.
type CursorFile string

// Load returns the saved cursor, or start if there is no file yet.
func (f CursorFile) Load(start string) (string, error) {
	saved, err := os.ReadFile(string(f))
	if errors.Is(err, os.ErrNotExist) {
		return start, nil
	}
	return cmp.Or(string(saved), start), err
}

// Save replaces the file in one step, so that a kill or a full disk leaves the previous cursor.
func (f CursorFile) Save(cursor string) error {
	if err := os.WriteFile(string(f)+".new", []byte(cursor), 0o600); err != nil {
		return err
	}
	return os.Rename(string(f)+".new", string(f))
}

// reader passes the items of one subscription to its handler.
type reader struct {
	Handler
	isPattern bool
	logger    *slog.Logger
	highest   string
}

func (r *reader) deliver(ctx context.Context, items []item) (err error) {
	for _, item := range items {
		switch {
		case ctx.Err() != nil:
			err = ctx.Err()
		case item.Type == "gap":
			if item.Reason == "position_ahead" || sortable(item.To) > r.highest {
				r.highest = sortable(item.To)
			}
			if r.Gap != nil {
				err = r.Gap(Gap{item.Topic, item.Reason, item.From, item.To, item.Missed})
			} else {
				r.logger.Warn("fanfare: messages were missed", "topic", item.Topic, "reason", item.Reason)
			}
		case item.Type == "message" && (r.isPattern || sortable(item.Position) > r.highest):
			r.highest = sortable(item.Position)
			isKeepalive := item.Event == "fanfare.keepalive" && item.End+item.Set+item.Unset == ""
			if r.Message != nil && !isKeepalive {
				err = r.Message(item.message())
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sortable pads the two 64-bit numbers of a position, so that positions compare as text.
func sortable(position string) string {
	epoch, offset, _ := strings.Cut(position, "-")
	return fmt.Sprintf("%20s%20s", epoch, offset)
}

// State has the values of a topic by name. Subscribe from Cursor to get every later change.
type State struct {
	Values            map[string]Message
	Head, Cursor, End string
}

// Position returns what ExpectValue needs to replace this value, or to create it if it is missing.
func (s State) Position(name string) string { return cmp.Or(s.Values[name].Position, "0-0") }

// State reads the current values of a topic. Every error is a [*Failure].
func (c *Client) State(ctx context.Context, topic string) (State, error) {
	reply, err := c.call(ctx, &request{route: "state", query: url.Values{"topic": {topic}}})
	state := State{map[string]Message{}, reply.Head, reply.Cursor, reply.End}
	for _, item := range reply.Items {
		state.Values[item.Set] = item.message()
	}
	return state, err
}

// request is a call with all its attempts. Only a publish has a key.
type request struct {
	route, key, contentType string
	query                   url.Values
	body                    []byte
	wait                    time.Duration
	unknownSince            time.Time // The start of the first attempt that may have stored the message.
}

// response has the members of an ack, a poll and a state.
type response struct {
	Ack
	Topics, Patterns  map[string]struct{ Answer, Head, End string }
	Items             []item
	Head, Cursor, End string
}

type item struct {
	Message
	Payload                json.RawMessage `json:"data"`
	Type, Reason, From, To string
	Missed                 *uint64
}

// UnmarshalJSON skips the item types of later releases, whose members may have other forms.
func (i *item) UnmarshalJSON(data []byte) error {
	type known item
	var head struct{ Type string }
	if err := json.Unmarshal(data, &head); err != nil || (head.Type != "message" && head.Type != "gap") {
		return err
	}
	return json.Unmarshal(data, (*known)(i))
}

func (i item) message() Message {
	mediaType, _, _ := strings.Cut(strings.ToLower(i.ContentType), ";")
	mediaType = strings.TrimSpace(mediaType)
	isJSON := mediaType == "application/json" || strings.HasSuffix(mediaType, "+json")
	var text string
	if !isJSON && json.Unmarshal(i.Payload, &text) == nil {
		i.Data = []byte(text)
	} else if i.Payload != nil {
		i.Data = i.Payload
	}
	return i.Message
}

// problem is the error of one attempt.
type problem struct {
	Code, Detail, Advice, Position, Value string
	Outcome                               Outcome
	RetryAfter                            int64 `json:"retry_after_ms"`
	cause                                 error
}

// record notes what a failed attempt says about the message of a publish.
func (r *request) record(p *problem, began time.Time) {
	// A node checks the key first, so a refusal that can never be undone rules out every attempt.
	isConflict := p.Code == "expectation_failed" && p.Value != "" && r.query.Get("expect_value") != "0-0"
	if isConflict || p.Code == "topic_ended" {
		r.unknownSince = time.Time{}
	} else if p.Outcome != NotPlaced || p.Code == "idempotency_expired" {
		r.unknownSince = cmp.Or(r.unknownSince, began)
	}
}

func (r *request) failure(p *problem, cause error) error {
	f := &Failure{p.Code, NotPlaced, p.Detail, r.key, p.Position, errors.Join(p.cause, cause)}
	if r.key == "" {
		f.Outcome = None
	} else if !r.unknownSince.IsZero() {
		f.Code, f.Outcome = "outcome_unknown", Unknown
		f.Detail = "the message may have been stored; the last error was " + p.Code + ": " + p.Detail
	}
	return f
}

// call repeats a request until it succeeds, is refused for good, or times out. Polls never time out.
func (c *Client) call(ctx context.Context, r *request) (response, error) {
	nodes, maxBackoff := len(c.config.URLs), 30*time.Second
	if r.route != "poll" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.config.Timeout)
		defer cancel()
		maxBackoff = min(maxBackoff, c.config.Timeout/8)
	}
	for tries, renewals, node := 0, 0, int(c.node.Load()); ; tries++ {
		// Each round over the nodes gets more time, since a large response may need it.
		began, limit := time.Now(), r.wait+attemptTimeout*time.Duration(min(1+tries/nodes, 6))
		reply, p := c.attempt(ctx, c.config.URLs[node], r, limit)
		if p == nil {
			return reply, nil
		}
		r.record(p, began)
		isRejected := p.Advice == "reauthenticate"
		if isRejected {
			c.token.Store(nil)
		}
		if p.Advice == "give_up" || (isRejected && (c.config.Token == nil || renewals == maxRenewals)) {
			return response{}, r.failure(p, nil)
		}
		delay := time.Duration(rand.Float64() * float64(min(maxBackoff, time.Second/2<<min(tries, 6))))
		delay += min(time.Duration(p.RetryAfter)*time.Millisecond, 5*time.Minute)
		if p.Code == "unauthenticated" {
			// A revocation also covers the tokens that are signed just after it.
			delay += time.Duration(renewals) * time.Second
			renewals++
		}
		if tries >= 2 {
			c.config.Logger.Warn("fanfare: retrying", "route", r.route, "code", p.Code, "detail", p.Detail)
		}
		// A poll that does not wait shows at once that the failures are over.
		r.wait, node = 0, (node+1)%nodes
		c.node.Store(uint32(node))
		select {
		case <-ctx.Done():
			return response{}, r.failure(p, ctx.Err())
		case <-time.After(delay):
		}
	}
}

func (c *Client) attempt(ctx context.Context, base string, r *request, limit time.Duration) (response, *problem) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	token, p := c.credential(ctx)
	if p != nil {
		return response{}, p
	}
	// A transport of the application may not report its progress, and may then have sent anything.
	var isTraced, hasConnected atomic.Bool
	_, isStandard := c.config.Transport.(*http.Transport)
	isTraced.Store(isStandard)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { isTraced.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { hasConnected.Store(true) },
	})
	status, body, err := c.exchange(ctx, base, token, r)
	if err != nil {
		p = &problem{Code: "unreachable", Detail: base + ": " + err.Error(), cause: err}
		if isTraced.Load() && !hasConnected.Load() {
			p.Outcome = NotPlaced
		}
		return response{}, p
	}
	var reply response
	if status == http.StatusOK && json.Unmarshal(body, &reply) == nil && reply.Position+reply.Cursor != "" {
		return reply, nil
	}
	return response{}, refusal(base, status, body)
}

// refusal reads the error of a node, or else describes the page of a proxy.
func refusal(base string, status int, body []byte) *problem {
	var p problem
	if json.Unmarshal(body, &p) == nil && p.Code != "" && p.Advice != "" {
		return &p
	}
	p = problem{Code: fmt.Sprint("http_", status), Detail: base + " did not respond as a node: check the port and any proxy"}
	if status/100 == 4 && status != http.StatusRequestTimeout {
		p.Outcome = NotPlaced
	}
	if status == http.StatusRequestEntityTooLarge {
		p.Advice = "give_up"
	}
	return &p
}

func (c *Client) credential(ctx context.Context) (string, *problem) {
	if cached := c.token.Load(); cached != nil {
		return *cached, nil
	}
	token := c.config.Key
	if c.config.Token != nil {
		var err error
		if token, err = c.config.Token(ctx); err != nil {
			return "", &problem{Code: "token_failed", Outcome: NotPlaced, Detail: err.Error(), cause: err}
		}
	}
	if token = strings.TrimSpace(token); !headerSyntax.MatchString(token) {
		return "", &problem{Code: "token_failed", Outcome: NotPlaced, Detail: "a token must be printable ASCII"}
	}
	c.token.Store(&token)
	return token, nil
}

func (c *Client) exchange(ctx context.Context, base, token string, r *request) (int, []byte, error) {
	target := strings.TrimRight(base, "/") + "/v1/" + r.route + "?" + r.query.Encode()
	if r.wait > 0 {
		target += fmt.Sprint("&wait=", r.wait.Seconds())
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("User-Agent", "fanfare-go")
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if r.key != "" {
		// Without GetBody, the transport cannot repeat the request and so hide a lost response.
		req.Method, req.ContentLength = http.MethodPost, int64(len(r.body))
		req.Body = io.NopCloser(bytes.NewReader(r.body))
		age := time.Since(cmp.Or(r.unknownSince, time.Now()))
		req.Header.Set("Content-Type", r.contentType)
		req.Header.Set("Idempotency-Key", r.key)
		req.Header.Set("Idempotency-Age", strconv.FormatInt(age.Milliseconds(), 10))
	}
	res, err := c.config.Transport.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return res.StatusCode, body, err
}

// Rights lists the topics and patterns that a token allows. Put ids in them through [Segment].
type Rights struct {
	Subscribe  []string `json:"subscribe,omitempty"`
	Publish    []string `json:"publish,omitempty"`
	History    []string `json:"history,omitempty"`
	Presence   []string `json:"presence,omitempty"`
	Delete     []string `json:"delete,omitempty"`
	Author     []string `json:"author,omitempty"`
	Admin      bool     `json:"admin,omitempty"`
	MemberData any      `json:"member_data,omitempty"`
}

// Grant signs a token for a user, with the secret that the nodes have as FANFARE_AUTH__SECRET.
func Grant(secret, subject string, rights Rights, ttl time.Duration) (string, error) {
	secret = strings.TrimSpace(strings.TrimPrefix(secret, "\ufeff"))
	switch {
	case len(secret) < 32:
		return "", errors.New("fanfare: the secret must have at least 32 bytes")
	case subject == "" || len(subject) > 128 || subject[0] == '$':
		return "", errors.New("fanfare: the subject must have 1 to 128 bytes, and not begin with $")
	case ttl < time.Second:
		return "", errors.New("fanfare: the ttl must be at least a second, such as 15*time.Minute")
	}
	r := rights
	for _, pattern := range slices.Concat(r.Subscribe, r.Publish, r.History, r.Presence, r.Delete, r.Author) {
		if !headerSyntax.MatchString(pattern) || !patternSyntax.MatchString(pattern) {
			return "", fmt.Errorf("fanfare: %q is not a pattern: put ids through Segment", pattern)
		}
	}
	now := time.Now()
	claims, err := json.Marshal(map[string]any{
		"sub": subject, "iat": now.Unix(), "exp": now.Add(ttl).Unix(), "fanfare": rights,
	})
	if err != nil {
		return "", fmt.Errorf("fanfare: member data: %w", err)
	}
	text := base64.RawURLEncoding.EncodeToString
	body := text([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + text(claims)
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(body))
	return body + "." + text(mac.Sum(nil)), nil
}

// Segment escapes an id as one segment of a topic, so that a user named "*" cannot read everything.
func Segment(id string) string {
	var escaped []byte
	for _, b := range []byte(id) {
		if b <= ' ' || b > '~' || strings.IndexByte(".*>%", b) >= 0 {
			escaped = fmt.Appendf(escaped, "%%%02X", b)
		} else {
			escaped = append(escaped, b)
		}
	}
	return string(escaped)
}
