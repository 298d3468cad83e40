//go:build simruntime

package clustersim

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// httpWorkload uses a log, a cache and a counter over HTTP.
func httpWorkload(w *world) {
	l := w.emptyLog("web-log")
	w.createTopic("web-cache", client.TopicCache)
	w.createTopic("web-counter", client.TopicCounter)
	keys, sum := newRegisterModel(), &sumModel{}
	for i := range 2 {
		c := w.newHTTPClient(fmt.Sprint("http-keys", i))
		w.repeat(func(ctx context.Context) { keys.increment(ctx, c.actor, c) })
	}
	adder, writer := w.newHTTPClient("http-adder"), w.newHTTPClient("http-writer")
	w.repeat(func(context.Context) {
		id := fmt.Sprint(rand.Uint64())
		sum.add(adder.actor, true, func() (int64, error) {
			body, _, err := adder.do(w.ctx, "POST", "web-counter/keys/k/add?delta=1", nil, http.Header{"Idempotency-Key": {id}})
			return int64(number(bytes.TrimSpace(body))), err
		})
	})
	w.repeat(func(ctx context.Context) {
		r := l.next()
		_, _, err := writer.do(ctx, "POST", l.topic+"/records?key="+string(r.Key), r.Value, nil)
		l.written(writer.actor, r, err)
	})
	l.followWith("http-reader", pick((*view).followEvents, (*view).pollHTTP))
}

type httpClient struct{ *textClient }

func (w *world) newHTTPClient(name string) httpClient {
	return httpClient{w.newTextClient(name, httpPort)}
}

// send makes a request to a path under /v1/topics. It converts an error response to its status code.
func (c httpClient) send(method, target string, body []byte, header http.Header) (*http.Response, error) {
	req, err := http.NewRequest(method, fmt.Sprint("http://", c.conn.RemoteAddr(), "/v1/topics/", target), bytes.NewReader(body))
	c.w.must(err)
	maps.Copy(req.Header, header)
	if err := req.Write(c.conn); err != nil {
		return nil, err
	}
	res, err := http.ReadResponse(c.in, req)
	if err != nil || res.StatusCode < http.StatusBadRequest {
		return res, err
	}
	if body, err = io.ReadAll(res.Body); err != nil {
		return nil, err
	}
	return nil, c.decode(body).err()
}

func (c httpClient) do(ctx context.Context, method, target string, body []byte, header http.Header) (reply []byte, etag string, err error) {
	err = c.exchange(ctx, func() error {
		res, err := c.send(method, target, body, header)
		if err == nil {
			etag = res.Header.Get("ETag")
			reply, err = io.ReadAll(res.Body)
		}
		return err
	})
	return reply, etag, err
}

// httpObject has the fields of a record, a cursor line and an error.
type httpObject struct {
	Type, Key, Value, Cursor, Detail string
	Code                             status.Code
	AtEnd                            bool `json:"at_end"`
	Deleted                          bool
	Headers                          map[string]string
}

func (c httpClient) decode(text []byte) (o httpObject) {
	if err := json.Unmarshal(text, &o); err != nil {
		c.w.failf("http-syntax", "%s received %q: %v", c.name, text, err)
	}
	return o
}

func (o httpObject) err() error { return status.New(o.Code, "%s", o.Detail) }

func (o httpObject) record() record.Record {
	r := record.Record{Key: []byte(o.Key), Value: []byte(o.Value), Deleted: o.Deleted}
	for _, name := range namesOf(o.Headers) {
		r.Headers = append(r.Headers, record.Header{Key: name, Value: []byte(o.Headers[name])})
	}
	return r
}

func (c httpClient) load(ctx context.Context, key string) ([]byte, string, error) {
	body, etag, err := c.do(ctx, "GET", "web-cache/keys/"+key, nil, nil)
	if status.CodeOf(err) == status.KeyNotFound {
		err = nil
	}
	return body, etag, err
}

func (c httpClient) swap(ctx context.Context, key, etag string, value []byte) error {
	condition := http.Header{"If-Match": {etag}}
	if etag == "" {
		condition = http.Header{"If-None-Match": {"*"}}
	}
	_, _, err := c.do(ctx, "PUT", "web-cache/keys/"+key, value, condition)
	return err
}

// pollHTTP fills the view with long polls.
func (v *view) pollHTTP() {
	c, cursor := v.w.newHTTPClient(v.name), "start"
	v.w.poll(func(ctx context.Context) {
		before := v.acked
		body, _, err := c.do(ctx, "GET", v.topic+"/records?wait=2s&from="+url.QueryEscape(cursor), nil, nil)
		if c.failed(err) {
			return
		}
		var page client.FetchResult
		for line := range bytes.Lines(body) {
			if o := c.decode(line); o.Type == "record" {
				page.Records = append(page.Records, o.record())
				c.note(nil)
			} else {
				cursor, page.AtEnd = o.Cursor, o.AtEnd
			}
		}
		v.addPage(page, before)
	})
}

// eventSilence is how long a client of server-sent events waits for a byte. The broker sends a comment every 15 s, so
// only the broker can end a stream that is alive but delivers nothing.
const eventSilence = 16 * time.Second

// followEvents fills the view from server-sent events, and resumes after the last one as a browser does.
func (v *view) followEvents() {
	c := v.w.newHTTPClient(v.name)
	header := http.Header{"Accept": {"text/event-stream"}}
	v.w.poll(func(ctx context.Context) {
		c.note(c.exchange(ctx, func() error {
			stream := c.conn
			defer context.AfterFunc(ctx, func() { _ = stream.Close() })()
			res, err := c.send("GET", v.topic+"/records?from=start", nil, header)
			if err != nil {
				return err
			}
			return c.readEvents(res.Body, func(event map[string]string) {
				if event["event"] == "record" {
					v.add(c.decode([]byte(event["data"])).record())
					c.note(nil)
				}
				if id, ok := event["id"]; ok {
					header.Set("Last-Event-ID", id)
				}
			})
		}))
	})
}

// readEvents passes the fields of each complete event to handle, until the stream ends.
func (c httpClient) readEvents(body io.Reader, handle func(map[string]string)) error {
	lines, event := bufio.NewScanner(body), map[string]string{}
	lines.Buffer(nil, record.MaxValueBound)
	for c.conn.SetDeadline(time.Now().Add(eventSilence)) == nil && lines.Scan() {
		if name, text, _ := strings.Cut(lines.Text(), ": "); lines.Text() != "" {
			event[name] = text
		} else {
			handle(event)
			clear(event)
		}
	}
	return cmp.Or(lines.Err(), io.EOF)
}
