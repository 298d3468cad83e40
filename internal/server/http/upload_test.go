package httpfront

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// numberedLines returns lines whose values count from 0, with seven keys and every eighth without one.
func numberedLines(n int) string {
	var b strings.Builder
	for i := range n {
		if i%8 == 0 {
			fmt.Fprintf(&b, `{"value":"%d"}`+"\n", i)
		} else {
			fmt.Fprintf(&b, `{"key":"k%d","value":"%d"}`+"\n", i%8, i)
		}
	}
	return b.String()
}

// wantEachLineOnce checks that a topic has exactly the first n of numberedLines, each key in order.
func (s *site) wantEachLineOnce(topic string, n int) {
	s.t.Helper()
	seen, last := map[int]bool{}, map[string]int{}
	for req := (logreader.FetchRequest{Topic: topic}); ; {
		d, err := s.broker.Logs.Fetch(s.t.Context(), req)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, slice := range d.Slices {
			var r batch.Reader
			if err := r.Reset(slice.Batch); err != nil {
				s.t.Fatal(err)
			}
			r.Skip(slice.Skip)
			for left := slice.Take; left > 0 && r.Next(); left-- {
				v := r.Record()
				i, _ := strconv.Atoi(string(v.Value))
				if seen[i] || v.Key != nil && i < last[string(v.Key)] {
					s.t.Fatalf("line %d is a duplicate or out of order", i)
				}
				seen[i], last[string(v.Key)] = true, i
			}
		}
		if req.Start = (logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}); d.AtEnd {
			break
		}
	}
	if len(seen) != n {
		s.t.Errorf("topic %s has %d lines, want %d", topic, len(seen), n)
	}
}

func TestUploadRetryIsDeduplicatedAcrossSplitsAndMerges(t *testing.T) {
	s := open(t)
	for i, identity := range [][]string{{"Idempotency-Key", "import"}, {"Producer-Id", "loader", "Producer-Seq", "40"}} {
		topic := fmt.Sprint("t", i)
		s.create(topic, catalog.Log, nil)
		for _, step := range []struct {
			lines int
			then  string
		}{{3, "split"}, {10_000, "split"}, {9000, "merge"}, {30_000, "split"}, {30_000, "merge"}, {30_001, "split"}} {
			r := s.must("POST", "/v1/topics/"+topic+"/records", numberedLines(step.lines), append(identity, "Content-Type", linesType)...)
			if want := fmt.Sprintf(`{"records":%d}`+"\n", step.lines); r.text != want {
				t.Fatalf("%s: the response is %q, want %q", identity[0], r.text, want)
			}
			s.must("POST", "/v1/topics/"+topic+"/"+step.then, "")
		}
		s.wantEachLineOnce(topic, 30_001)
	}
}

// hookedBroker passes each batch to a function that stands in for the broker's Produce.
type hookedBroker struct {
	api.WriteBackend
	produce func(b api.WriteBackend, req topics.ProduceRequest, done func(leader.Result, error))
}

func (h hookedBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	h.produce(h.WriteBackend, req, done)
}

func hook(produce func(api.WriteBackend, topics.ProduceRequest, func(leader.Result, error))) func(api.Backend) api.Backend {
	return func(b api.Backend) api.Backend {
		b.Writer = hookedBroker{b.Writer, produce}
		return b
	}
}

func TestUploadStopsAtFailedBatch(t *testing.T) {
	var batches atomic.Int32
	s := openWrapped(t, hook(func(b api.WriteBackend, req topics.ProduceRequest, done func(leader.Result, error)) {
		if batches.Add(1) == 2 {
			go done(leader.Result{}, status.New(status.Unknown, "the leader was lost"))
			return
		}
		b.Produce(req, done)
	}))
	headers := []string{"Content-Type", linesType, "Idempotency-Key", "u"}
	p := s.expectProblem(http.StatusGatewayTimeout, "unknown_outcome", "POST", "/v1/topics/log/records", numberedLines(20_000), headers...)
	stored := int(p["records"].(float64))
	if p["line"] != float64(stored+1) || batches.Load() != 2 {
		t.Errorf("%d batches were sent, and the problem is %v", batches.Load(), p)
	}
	s.wantEachLineOnce("log", stored)
	s.must("POST", "/v1/topics/log/records", numberedLines(20_000), headers...)
	s.wantEachLineOnce("log", 20_000)
}

// A forwarded batch that finds no leader is requeued after any later batch, so two batches in flight could be
// reordered.
func TestUploadHasOneBatchInFlight(t *testing.T) {
	var inFlight atomic.Int32
	held := make(chan func(), 1)
	var first atomic.Bool
	s := openWrapped(t, hook(func(b api.WriteBackend, req topics.ProduceRequest, done func(leader.Result, error)) {
		if inFlight.Add(1) > 1 {
			t.Error("a batch was sent before the previous one had an outcome")
		}
		send := func() { b.Produce(req, func(res leader.Result, err error) { inFlight.Add(-1); done(res, err) }) }
		if first.CompareAndSwap(false, true) {
			held <- send
			return
		}
		send()
	}))
	body, w := io.Pipe()
	go func() {
		head, rest, _ := strings.Cut(numberedLines(5000), "\n")
		_, _ = io.WriteString(w, head+"\n")
		release := <-held // the first line is sent before the body is complete
		_, _ = io.WriteString(w, rest)
		release()
		_ = w.Close()
	}()
	resp, err := http.Post(s.url+"/v1/topics/log/records", linesType, body)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	s.wantEachLineOnce("log", 5000)
}

func TestUploadAcceptsByteOrderMark(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/log/records", "\ufeff"+numberedLines(3)+"\ufeff"+`{"value":"3"}`, "Content-Type", linesType)
	s.wantEachLineOnce("log", 4)
}

func TestProducerEpochFencesWholeTopic(t *testing.T) {
	s := open(t)
	for topic, path := range map[string]string{"log": "/records?key=%s", "counter": "/keys/%s/add"} {
		for range 3 {
			s.must("POST", "/v1/topics/"+topic+"/split", "")
		}
		path = "/v1/topics/" + topic + path
		s.must("POST", fmt.Sprintf(path, "ann"), "", "Producer-Id", "billing", "Producer-Epoch", "1", "Producer-Seq", "0")
		for i := range 20 {
			s.expectProblem(http.StatusConflict, "producer_fenced", "POST", fmt.Sprintf(path, fmt.Sprint("user", i)), "",
				"Producer-Id", "billing", "Producer-Epoch", "0", "Producer-Seq", fmt.Sprint(i))
		}
	}
}

// A broker that forwards a batch retries it if the leader's connection breaks, provided that it has sequences.
func TestStreamedUploadWithoutKeySurvivesRetriedBatches(t *testing.T) {
	s := openWrapped(t, hook(func(b api.WriteBackend, req topics.ProduceRequest, done func(leader.Result, error)) {
		first := req
		first.Batch = bytes.Clone(req.Batch)
		b.Produce(first, func(leader.Result, error) { go b.Produce(req, done) })
	}))
	s.create("t", catalog.Log, map[string]string{"duplicate-window": "0"})
	s.must("POST", "/v1/topics/t/records", numberedLines(20_000), "Content-Type", linesType)
	s.wantEachLineOnce("t", 20_000)
}
