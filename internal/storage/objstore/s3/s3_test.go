package s3_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/storage/objstore/s3"
	"github.com/quirelog/quire/internal/testing/faults3"
)

const (
	partBytes = 1000
	secretKey = "secret-key-of-the-test"
	token     = "session-token-of-the-test"
)

func environment(pairs ...string) func(string) string {
	return func(name string) string {
		if i := slices.Index(pairs, name); i >= 0 {
			return pairs[i+1]
		}
		return ""
	}
}

// config returns a configuration whose requests all go to server, whatever host they name.
func config(server http.RoundTripper) s3.Config {
	return s3.Config{
		URL: "s3://test/some/prefix/", Endpoint: "http://127.0.0.1:1", Transport: server, PartBytes: partBytes,
		Getenv: environment("AWS_ACCESS_KEY_ID", "id", "AWS_SECRET_ACCESS_KEY", secretKey, "AWS_SESSION_TOKEN", token),
	}
}

func open(t *testing.T, cfg s3.Config) *s3.Bucket {
	t.Helper()
	b, err := s3.Open(cfg)
	must(t, err)
	return b
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func withBucket(t *testing.T, f func(*testing.T, *faults3.Server, *s3.Bucket)) {
	synctest.Test(t, func(t *testing.T) {
		server := faults3.New()
		f(t, server, open(t, config(server)))
	})
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func checkObject(t *testing.T, b *s3.Bucket, key string, want []byte) {
	t.Helper()
	got := make([]byte, len(want)+10)
	n, err := b.ReadAt(t.Context(), key, got, 0)
	if err != nil || !bytes.Equal(got[:n], want) {
		t.Fatalf("read %d bytes of %s, error %v; want the %d bytes that were stored", n, key, err, len(want))
	}
}

func TestObjectsOfEverySizeReadBack(t *testing.T) {
	withBucket(t, func(t *testing.T, _ *faults3.Server, b *s3.Bucket) {
		for _, size := range []int{0, 1, partBytes - 1, partBytes, partBytes + 1, 3 * partBytes, 5*partBytes + 7} {
			key, data := fmt.Sprint("objects/", size), randomBytes(size)
			must(t, b.Put(t.Context(), key, iotest.DataErrReader(bytes.NewReader(data))))
			checkObject(t, b, key, data)
			if o, err := b.Stat(t.Context(), key); err != nil || o.Size != int64(size) {
				t.Errorf("Stat(%s) = %+v, %v", key, o, err)
			}
			if n, err := b.ReadAt(t.Context(), key, make([]byte, 5), int64(size)); n != 0 || err != nil {
				t.Errorf("ReadAt at the end of %s = %d, %v; want 0, nil", key, n, err)
			}
			must(t, b.Delete(t.Context(), key))
			must(t, b.Delete(t.Context(), key))
			if _, err := b.Stat(t.Context(), key); !errors.Is(err, objstore.ErrNotFound) {
				t.Errorf("Stat after Delete: %v", err)
			}
		}
	})
}

func TestListContinuesAfterFullPage(t *testing.T) {
	withBucket(t, func(t *testing.T, _ *faults3.Server, b *s3.Bucket) {
		var want, got []string
		for i := range 1002 {
			want = append(want, fmt.Sprintf("a/%04d", i))
			must(t, b.Put(t.Context(), want[i], strings.NewReader("x")))
		}
		must(t, b.Put(t.Context(), "b", strings.NewReader("x")))
		for o, err := range b.List(t.Context(), "a/") {
			must(t, err)
			got = append(got, o.Key)
		}
		if !slices.Equal(got, want) {
			t.Errorf("listed %d keys, want the %d under the prefix in order", len(got), len(want))
		}
	})
}

func TestFailuresAreClassified(t *testing.T) {
	for _, c := range []struct {
		fault    faults3.Fault
		kind     error
		requests int
		text     string
	}{
		{faults3.Fault{Status: 503, Code: "SlowDown"}, objstore.ErrThrottled, 4, "SlowDown"},
		{faults3.Fault{Status: 429}, objstore.ErrThrottled, 4, "429"},
		{faults3.Fault{Status: 500, Code: "InternalError"}, objstore.ErrUnavailable, 4, "InternalError"},
		{faults3.Fault{Status: 507, Code: "XMinioStorageFull"}, objstore.ErrUnavailable, 1, "StorageFull"},
		{faults3.Fault{Status: 404, Code: "NoSuchBucket"}, objstore.ErrUnavailable, 1, "NoSuchBucket"},
		{faults3.Fault{Status: 404}, objstore.ErrUnavailable, 2, "NoSuchBucket"}, // a proxy with a wrong route
		{faults3.Fault{Status: 403, Code: "AccessDenied", Message: secretKey + " " + token}, objstore.ErrDenied, 2, "(hidden) (hidden)"},
		{faults3.Fault{Status: 400, Code: "ExpiredToken"}, objstore.ErrDenied, 2, "ExpiredToken"},
		{faults3.Fault{Delay: time.Hour}, objstore.ErrUnavailable, 4, "no response from http://127.0.0.1:1 for 15s"},
	} {
		withBucket(t, func(t *testing.T, server *faults3.Server, b *s3.Bucket) {
			server.Inject(func(*http.Request) faults3.Fault { return c.fault })
			_, err := b.ReadAt(t.Context(), "key", make([]byte, 1), 0)
			if !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.text) || server.Requests() != c.requests {
				t.Errorf("%+v: got %v after %d requests; want %v with %q after %d", c.fault, err, server.Requests(), c.kind, c.text, c.requests)
			}
			for _, err := range b.List(t.Context(), "") {
				if !errors.Is(err, c.kind) {
					t.Errorf("%+v: List: %v", c.fault, err)
				}
			}
		})
	}
}

func TestMissingBucketIsNotMissingObject(t *testing.T) {
	cfg := config(faults3.New())
	cfg.URL = "s3://other"
	if _, err := open(t, cfg).Stat(t.Context(), "key"); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("Stat in a missing bucket: %v", err)
	}
}

func TestBrokenReadResumesByRange(t *testing.T) {
	withBucket(t, func(t *testing.T, server *faults3.Server, b *s3.Bucket) {
		data := randomBytes(950)
		must(t, b.Put(t.Context(), "key", bytes.NewReader(data)))
		before := server.Requests()
		server.Inject(func(*http.Request) faults3.Fault { return faults3.Fault{CutAfter: 100} })
		checkObject(t, b, "key", data)
		if n := server.Requests() - before; n != 10 {
			t.Errorf("the read took %d requests, want 10", n)
		}
	})
}

func TestUploadSurvivesLostResponseAtEveryStep(t *testing.T) {
	for step := range int32(5) { // start, three parts, complete
		withBucket(t, func(t *testing.T, server *faults3.Server, b *s3.Bucket) {
			var n atomic.Int32
			server.Inject(func(*http.Request) faults3.Fault {
				if n.Add(1) == step+1 {
					return faults3.Fault{Status: 502, Applied: true}
				}
				return faults3.Fault{}
			})
			data := randomBytes(2*partBytes + 1)
			must(t, b.Put(t.Context(), "key", bytes.NewReader(data)))
			checkObject(t, b, "key", data)
			if n := unfinishedUploads(t, server); n != 0 {
				t.Errorf("step %d: %d unfinished uploads remain", step, n)
			}
		})
	}
}

func unfinishedUploads(t *testing.T, server *faults3.Server) int {
	r, err := http.NewRequest(http.MethodGet, "http://127.0.0.1:1/test?uploads", nil)
	must(t, err)
	response, err := server.RoundTrip(r)
	must(t, err)
	body, err := io.ReadAll(response.Body)
	must(t, err)
	return bytes.Count(body, []byte("<UploadId>"))
}

func TestFailedBodyStoresNothing(t *testing.T) {
	withBucket(t, func(t *testing.T, server *faults3.Server, b *s3.Bucket) {
		for _, size := range []int{10, 2*partBytes + 10} {
			body := io.MultiReader(bytes.NewReader(randomBytes(size)), iotest.ErrReader(io.ErrUnexpectedEOF))
			if err := b.Put(t.Context(), "key", body); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("Put = %v, want the body's error", err)
			}
			if _, err := b.Stat(t.Context(), "key"); !errors.Is(err, objstore.ErrNotFound) || unfinishedUploads(t, server) != 0 {
				t.Errorf("after a failed Put: Stat = %v, %d unfinished uploads", err, unfinishedUploads(t, server))
			}
		}
	})
}

func TestAbortUploadsRemovesPartsOfInterruptedPut(t *testing.T) {
	withBucket(t, func(t *testing.T, server *faults3.Server, b *s3.Bucket) {
		must(t, b.AbortUploads(t.Context(), "key"))
		server.Inject(func(r *http.Request) faults3.Fault {
			if r.URL.Query().Has("uploadId") {
				return faults3.Fault{Delay: time.Hour}
			}
			return faults3.Fault{}
		})
		for _, key := range []string{"key", "key2"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			started := time.Now()
			if err := b.Put(ctx, key, bytes.NewReader(randomBytes(4*partBytes))); err != context.DeadlineExceeded || time.Since(started) > 3*time.Second {
				t.Errorf("Put = %v after %v, want the context's error within 3s", err, time.Since(started))
			}
			cancel()
		}
		server.Inject(nil)
		must(t, b.AbortUploads(t.Context(), "key"))
		if n := unfinishedUploads(t, server); n != 1 {
			t.Errorf("%d unfinished uploads remain, want only that of the other key", n)
		}
	})
}
