package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/storage/objstore"
)

const (
	// minAttempts is the minimum number of attempts before a transient failure is returned. See also Config.RetryFor.
	minAttempts = 4
	// firstBackoff is the pause before the first retry. It doubles with each one, up to maxBackoff.
	firstBackoff = 100 * time.Millisecond
	maxBackoff   = 5 * time.Second
	// maxRequestTime ends a request that makes progress too slowly. It lets a part of 16 MiB upload at 28 KiB/s.
	maxRequestTime = 10 * time.Minute
	// maxCauseBytes limits the text of the store's response in an error.
	maxCauseBytes = 300
)

// request is one attempt at an S3 request. Its context is canceled if no data is transferred for Config.Timeout.
type request struct {
	ctx     context.Context
	stalled *time.Timer
	timeout time.Duration
	// advanced is set if the attempt made progress, such as reading some bytes. That resets the retry limits.
	advanced bool
}

// watch returns a reader that postpones the request's timeout whenever it delivers data.
func (q *request) watch(r io.Reader) io.Reader { return &watchedReader{r, q} }

type watchedReader struct {
	io.Reader
	q *request
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		r.q.stalled.Reset(r.q.timeout)
	}
	return n, err
}

// retry calls send until it succeeds, fails permanently, or has used up the attempts.
func (b *Bucket) retry(ctx context.Context, op objstore.Op, key string, send func(*request) error) error {
	reloaded := false
	for failures, since := 0, time.Now(); ; {
		advanced, err := b.attempt(ctx, send)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if advanced {
			failures, since = 0, time.Now()
		}
		kind, transient := classify(err)
		if kind == objstore.ErrDenied && !reloaded { // the keys may have been rotated
			reloaded = true
			b.signer.Expire()
			continue
		}
		if failures++; !transient || failures >= minAttempts && time.Since(since) >= b.cfg.RetryFor {
			return b.failure(op, key, kind, err)
		}
		delay := backoff.Policy{Min: firstBackoff, Max: maxBackoff}.Delay(failures)
		jitter := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0)).Int64N(int64(delay / 2))
		tasks.Pause(ctx, delay/2+time.Duration(jitter))
	}
}

func (b *Bucket) attempt(ctx context.Context, send func(*request) error) (advanced bool, err error) {
	ctx, stop := context.WithTimeoutCause(ctx, maxRequestTime, fmt.Errorf("request took longer than %v", maxRequestTime))
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	q := &request{ctx: ctx, timeout: b.cfg.Timeout}
	q.stalled = time.AfterFunc(q.timeout, func() { cancel(fmt.Errorf("no response from %s for %v", b.cfg.Endpoint, q.timeout)) })
	defer q.stalled.Stop()
	if err = send(q); err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return q.advanced, err
}

// classify returns the kind of a failure, and reports whether sending the same request again may succeed.
func classify(err error) (kind error, transient bool) {
	if errors.As(err, new(credentialsError)) {
		return objstore.ErrDenied, false
	}
	response := minio.ToErrorResponse(err)
	switch response.Code {
	case minio.NoSuchKey:
		return objstore.ErrNotFound, false
	case "ExpiredToken", "InvalidToken", "TokenRefreshRequired":
		return objstore.ErrDenied, false
	case "SlowDown", "SlowDownRead", "SlowDownWrite", "Throttling", "ThrottlingException", "RequestLimitExceeded":
		return objstore.ErrThrottled, true
	case "BadDigest", "IncompleteBody", "RequestTimeout", "OperationAborted":
		return objstore.ErrUnavailable, true
	}
	switch code := response.StatusCode; {
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		return objstore.ErrDenied, false
	case code == http.StatusTooManyRequests:
		return objstore.ErrThrottled, true
	case code >= 300 && code < 500 && code != http.StatusRequestTimeout, code == http.StatusInsufficientStorage:
		return objstore.ErrUnavailable, false
	}
	return objstore.ErrUnavailable, true
}

// failure builds the error of an operation. It keeps only the text of the cause, without secrets.
func (b *Bucket) failure(op objstore.Op, key string, kind, cause error) error {
	text := cause.Error()
	if response := minio.ToErrorResponse(cause); response.Code != "" {
		text = response.Code + ": " + text
		if response.Region != "" && response.Region != b.cfg.Region {
			text = fmt.Sprintf("the bucket is in region %s, not %s; %s", response.Region, b.cfg.Region, text)
		}
	} else if urlErr := (*url.Error)(nil); errors.As(cause, &urlErr) {
		text = urlErr.Err.Error()
	}
	if errors.As(cause, new(credentialsError)) {
		text = "get credentials: " + text
	}
	text = strings.Join(strings.Fields(b.keys.redact(text)), " ")
	text = strings.ToValidUTF8(text[:min(len(text), maxCauseBytes)], "")
	return &objstore.Error{Op: op, URL: b.String() + "/" + key, Kind: kind, Cause: errors.New(text)}
}
