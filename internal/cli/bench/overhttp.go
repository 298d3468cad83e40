package bench

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/status"
)

// HTTPSettings configures the HTTP benchmark.
type HTTPSettings struct {
	// Payload is the size of each value.
	Payload int `json:"payload_bytes"`
	// Connections is the number of connections that append one record per request for Duration.
	Connections int           `json:"connections"`
	Duration    time.Duration `json:"-"`
	// Records is the number of records written in one JSON lines body and then read back.
	Records int `json:"records"`
	// Streams is the number of event streams that follow a topic receiving Rate records per second for
	// Duration.
	Streams int `json:"streams"`
	Rate    int `json:"rate_per_second"`
}

// HTTPDefaults returns the default settings of `quire bench http`.
func HTTPDefaults() HTTPSettings {
	return HTTPSettings{Payload: 256, Connections: 64, Duration: 5 * time.Second, Records: 1_000_000, Streams: 1000, Rate: 30}
}

// HTTPResult is the result of the HTTP benchmark.
type HTTPResult struct {
	HTTPSettings
	// Appends and AppendTimes are the rate and latency of single-record appends.
	Appends       float64   `json:"appends_per_second"`
	AppendTimes   Quantiles `json:"append"`
	RecordsIn     float64   `json:"records_in_per_second"`
	RecordsOut    float64   `json:"records_out_per_second"`
	Events        uint64    `json:"events"`
	EventTimes    Quantiles `json:"event"`
	BytesOfStream float64   `json:"bytes_a_stream"`
	// CPU is the broker's CPU time per record, which is largely unaffected by other load on the machine.
	CPU HTTPCosts `json:"broker_cpu"`
}

// HTTPCosts holds CPU times per record, in microseconds.
type HTTPCosts struct {
	Append float64 `json:"append_us"`
	In     float64 `json:"in_us"`
	Out    float64 `json:"out_us"`
	Event  float64 `json:"event_us"`
}

// HTTP starts a broker and benchmarks its HTTP server. It returns an error if any record is missing.
func HTTP(ctx context.Context, s HTTPSettings, opts Options) (_ *HTTPResult, err error) {
	if s.Payload < 20 || s.Connections < 1 || s.Records < 1 || s.Streams < 1 || s.Rate < 1 || s.Duration <= 0 {
		return nil, status.New(status.UsageError,
			"all counts and --duration must be positive, and --payload must be at least 20 bytes")
	}
	home, err := os.MkdirTemp(opts.Dir, "quire-bench-")
	if err != nil {
		return nil, status.New(status.UsageError, "create the benchmark directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(home)) }()
	line := append(opts.Program[:len(opts.Program):len(opts.Program)], "--data", filepath.Join(home, "data"), "--http", "127.0.0.1:0", "--log-level", "warn")
	b, err := devcluster.Launch(ctx, devcluster.Command{Line: line, Env: opts.Env, Log: filepath.Join(home, "log")}, startTimeout)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.Stop(stopTimeout)) }()
	h := &overHTTP{HTTPSettings: s, addr: b.HTTP, result: &HTTPResult{HTTPSettings: s}}
	for _, part := range []struct {
		what string
		run  func(context.Context) error
	}{
		{"appending one record per request", h.appends},
		{"writing and reading JSON Lines", h.lines},
		{"following events", h.events},
	} {
		if opts.Tell != nil {
			opts.Tell(part.what)
		}
		if err := part.run(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", part.what, err)
		}
	}
	return h.result, nil
}

// overHTTP holds the state of one HTTP benchmark run.
type overHTTP struct {
	HTTPSettings
	addr   string
	result *HTTPResult
}

// create creates a topic and returns the URL path of its records.
func (h *overHTTP) create(ctx context.Context, topic string) (string, error) {
	path := "/v1/topics/" + topic
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+h.addr+path, nil)
	if err != nil {
		return "", err
	}
	_, err = readResponse(http.DefaultClient.Do(req))
	return path + "/records", err
}

// readResponse reads and closes the response body. A status of 300 or more is an error.
func readResponse(resp *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = status.New(status.Internal, "%s: %s", resp.Status, body)
	}
	return body, err
}

// cost runs work and stores the broker's CPU time per record in *into. work returns the number of records.
func (h *overHTTP) cost(ctx context.Context, into *float64, work func() (records float64, err error)) error {
	before, err := scrape(ctx, []string{h.addr})
	if err != nil {
		return err
	}
	records, err := work()
	if err != nil {
		return err
	}
	after, err := scrape(ctx, []string{h.addr})
	*into = (after[meterCPU] - before[meterCPU]) * 1e6 / max(records, 1)
	return err
}

// appends measures single-record appends on all connections concurrently.
func (h *overHTTP) appends(ctx context.Context) error {
	path, err := h.create(ctx, "single")
	if err != nil {
		return err
	}
	request := fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", path, h.addr, h.Payload, strings.Repeat("x", h.Payload))
	times, done := NewLatencies(), atomic.Uint64{}
	begin := time.Now()
	work := func() (float64, error) {
		err := h.each(ctx, h.Connections, func(i int, c net.Conn, in *bufio.Reader) error {
			for time.Since(begin) < h.Duration {
				sent := time.Now()
				if _, err := c.Write(request); err != nil {
					return err
				}
				if _, err := readResponse(http.ReadResponse(in, nil)); err != nil {
					return err
				}
				times.Add(i, time.Since(sent))
				done.Add(1)
			}
			return nil
		})
		return float64(done.Load()), err
	}
	err = h.cost(ctx, &h.result.CPU.Append, work)
	h.result.Appends, h.result.AppendTimes = float64(done.Load())/time.Since(begin).Seconds(), times.Quantiles()
	return err
}

// each runs work concurrently on n new connections. The first error cancels the others.
func (h *overHTTP) each(ctx context.Context, n int, work func(i int, c net.Conn, in *bufio.Reader) error) error {
	working, ctx := errgroup.WithContext(ctx)
	for i := range n {
		working.Go(func() error {
			var dialer net.Dialer
			c, err := dialer.DialContext(ctx, "tcp", h.addr)
			if err != nil {
				return err
			}
			defer c.Close()
			defer context.AfterFunc(ctx, func() { _ = c.Close() })()
			return work(i, c, bufio.NewReader(c))
		})
	}
	return working.Wait()
}

// repeatReader is a request body that repeats the same lines.
type repeatReader struct {
	lines []byte
	size  int64 // bytes remaining
	at    int
}

func (r *repeatReader) Read(p []byte) (int, error) {
	if r.size == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(int64(len(p)), r.size)], r.lines[r.at:])
	r.at = (r.at + n) % len(r.lines)
	r.size -= int64(n)
	return n, nil
}

// lines writes many records as one body, and reads them back.
func (h *overHTTP) lines(ctx context.Context) error {
	path, err := h.create(ctx, "lines")
	if err != nil {
		return err
	}
	line := fmt.Sprintf("{\"key\":\"k\",\"value\":\"%s\"}\n", strings.Repeat("x", h.Payload))
	body := &repeatReader{lines: []byte(strings.Repeat(line, 1000)), size: int64(len(line)) * int64(h.Records)}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+h.addr+path, body)
	if err != nil {
		return err
	}
	req.ContentLength = body.size
	req.Header.Set("Content-Type", "application/x-ndjson")
	all := float64(h.Records)
	begin := time.Now()
	err = h.cost(ctx, &h.result.CPU.In, func() (float64, error) {
		_, err := readResponse(http.DefaultClient.Do(req))
		h.result.RecordsIn = all / time.Since(begin).Seconds()
		return all, err
	})
	if err != nil {
		return err
	}
	begin = time.Now()
	return h.cost(ctx, &h.result.CPU.Out, func() (float64, error) {
		err := h.readAll(ctx, path)
		h.result.RecordsOut = all / time.Since(begin).Seconds()
		return all, err
	})
}

// readAll reads back the records that were uploaded as JSON Lines.
func (h *overHTTP) readAll(ctx context.Context, path string) error {
	for n, cursor := 0, "start"; n < h.Records; {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.addr+path+"?from="+cursor, nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		answer, err := readResponse(resp, err)
		if err != nil {
			return err
		}
		some := bytes.Count(answer, []byte{'\n'}) - 1 // the last line is the cursor
		if cursor = resp.Header.Get("Quire-Cursor"); some == 0 {
			return status.New(status.Internal, "read back only %d of %d records", n, h.Records)
		}
		n += some
	}
	return nil
}

// events measures delivery latency to many event streams. Each record carries its send time.
func (h *overHTTP) events(ctx context.Context) error {
	path, err := h.create(ctx, "events")
	if err != nil {
		return err
	}
	before, err := h.inUse(ctx)
	if err != nil {
		return err
	}
	most := int(float64(h.Rate) * h.Duration.Seconds())
	following := make(chan struct{}, h.Streams)
	times, events := NewLatencies(), atomic.Uint64{}
	request := fmt.Appendf(nil, "GET %s?from=start&raw HTTP/1.1\r\nHost: %s\r\nAccept: text/event-stream\r\n\r\n", path, h.addr)
	follow := func(i int, c net.Conn, in *bufio.Reader) error {
		_, err := c.Write(request)
		if err == nil {
			_, err = in.Peek(1)
		}
		following <- struct{}{}
		for n := 0; n < most && err == nil; {
			_ = c.SetReadDeadline(time.Now().Add(stallTimeout))
			var line []byte
			if line, err = in.ReadSlice('\n'); err != nil {
				break
			}
			if data, ok := bytes.CutPrefix(line, []byte("data: ")); ok {
				at, _, _ := bytes.Cut(data, []byte{' '})
				sent, wrong := strconv.ParseInt(string(at), 10, 64)
				times.Add(i, time.Since(time.Unix(0, sent)))
				events.Add(1)
				n, err = n+1, wrong
			}
		}
		return err
	}
	err = h.cost(ctx, &h.result.CPU.Event, func() (float64, error) {
		both, ctx := errgroup.WithContext(ctx)
		both.Go(func() error { return h.each(ctx, h.Streams, follow) })
		both.Go(func() error {
			for range h.Streams {
				select {
				case <-following:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			return h.write(ctx, path, most, before)
		})
		err := both.Wait()
		return float64(events.Load()), err
	})
	h.result.Events, h.result.EventTimes = events.Load(), times.Quantiles()
	return err
}

// write writes n records at the configured rate, and samples the broker's memory halfway through.
func (h *overHTTP) write(ctx context.Context, path string, n int, before float64) error {
	ticker := time.NewTicker(time.Second / time.Duration(h.Rate))
	defer ticker.Stop()
	for i := range n {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		value := fmt.Sprintf("%d %s", time.Now().UnixNano(), strings.Repeat("x", h.Payload-20))
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+h.addr+path, strings.NewReader(value))
		if err != nil {
			return err
		}
		if _, err := readResponse(http.DefaultClient.Do(req)); err != nil {
			return err
		}
		if i == n/2 {
			now, err := h.inUse(ctx)
			if err != nil {
				return err
			}
			h.result.BytesOfStream = (now - before) / float64(h.Streams)
		}
	}
	return nil
}

// inUse forces a garbage collection in the broker and returns its heap and stack memory in use.
func (h *overHTTP) inUse(ctx context.Context) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.addr+"/debug/pprof/heap?gc=1", nil)
	if err != nil {
		return 0, err
	}
	if _, err := readResponse(http.DefaultClient.Do(req)); err != nil {
		return 0, err
	}
	m, err := scrape(ctx, []string{h.addr})
	return m["go_memstats_heap_inuse_bytes"] + m["go_memstats_stack_inuse_bytes"], err
}
