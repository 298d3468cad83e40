// Package faults3 puts injectable faults in front of an S3 server: an in-process fake, or a proxy to a real one.
package faults3

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing/iotest"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// BucketName is the only bucket of a fake.
const BucketName = "test"

// Fault describes how one request misbehaves. The zero value serves it normally.
type Fault struct {
	Delay time.Duration // how long the request waits first
	// Status, if not 0, is the response. Code and Message form its body, which is empty without a Code.
	Status        int
	Code, Message string
	// Applied serves the request before responding with Status, as if a proxy had lost the response.
	Applied bool
	// CutAfter, if not 0, breaks the connection after this many bytes of the response's body.
	CutAfter int
}

// Server is an http.Handler, and an http.RoundTripper that needs no socket and so works under testing/synctest.
type Server struct {
	next http.Handler

	mu       sync.Mutex
	inject   func(*http.Request) Fault
	requests int
}

// New returns an in-memory S3 server with one empty bucket. It accepts any credentials.
func New() *Server {
	backend := s3mem.New()
	if err := backend.CreateBucket(BucketName); err != nil {
		panic(err)
	}
	return Wrap(gofakes3.New(backend, gofakes3.WithTimeSkewLimit(0)).Server())
}

// Wrap returns a server that passes the requests without a fault to next.
func Wrap(next http.Handler) *Server { return &Server{next: next} }

// Inject makes the server call f for each request, possibly concurrently. A nil f removes all faults.
func (s *Server) Inject(f func(*http.Request) Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inject = f
}

// Requests returns the number of requests so far.
func (s *Server) Requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests
}

// serve applies the request's fault, and returns the response and whether it breaks off.
func (s *Server) serve(r *http.Request) (response *httptest.ResponseRecorder, cut bool) {
	s.mu.Lock()
	s.requests++
	inject := s.inject
	s.mu.Unlock()
	var fault Fault
	if inject != nil {
		fault = inject(r)
	}
	response = httptest.NewRecorder()
	if fault.Delay > 0 {
		select {
		case <-time.After(fault.Delay):
		case <-r.Context().Done():
			return response, true
		}
	}
	if fault.Status == 0 || fault.Applied {
		s.next.ServeHTTP(response, r)
	}
	if fault.Status != 0 {
		response = httptest.NewRecorder()
		response.WriteHeader(fault.Status)
		if fault.Code != "" {
			fmt.Fprintf(response, "<Error><Code>%s</Code><Message>%s</Message></Error>", fault.Code, fault.Message)
		}
	}
	if cut = fault.CutAfter > 0 && fault.CutAfter < response.Body.Len(); cut {
		response.Body.Truncate(fault.CutAfter)
	}
	return response, cut
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	response, cut := s.serve(r)
	if r.Context().Err() != nil {
		return
	}
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	_, _ = w.Write(response.Body.Bytes()) // the client may be gone
	if cut {
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
}

// RoundTrip implements http.RoundTripper. It serves every host.
func (s *Server) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if r.Body == nil {
		r.Body = http.NoBody
	}
	r.Header.Set("Content-Length", fmt.Sprint(r.ContentLength))
	recorded, cut := s.serve(r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	response := recorded.Result()
	if cut {
		response.Body = io.NopCloser(io.MultiReader(bytes.NewReader(recorded.Body.Bytes()), iotest.ErrReader(io.ErrUnexpectedEOF)))
	}
	return response, nil
}
