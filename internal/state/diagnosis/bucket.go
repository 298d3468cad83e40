package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/status"
)

// BucketUnavailable is the cause if a reader's next records are only in the bucket, and that is failing.
const BucketUnavailable = "bucket_unavailable"

// bucketReadTimeout limits a read that may need the bucket. A client would otherwise retry it indefinitely.
const bucketReadTimeout = 3 * time.Second

// NoteProblem records a problem of the cluster, if it keeps nodes from reading the topic from the bucket. ofTopic is
// whether the problem names the topic that is diagnosed.
func (h *Health) NoteProblem(kind, cause, remedy string, ofTopic bool) {
	affects := kind == "bucket_failing" || kind == "bucket_misconfigured" || kind == "bucket_object_damaged" && ofTopic
	if h.BucketCause == "" && affects {
		h.BucketCause, h.BucketRemedy = cause, remedy
	}
}

// bucketNote describes the part of the topic that a failing bucket affects, or returns "" if there is none.
func bucketNote(ctx context.Context, src Source, h *Health) string {
	if h.BucketCause == "" {
		return ""
	}
	contents, err := src.Contents(ctx)
	if err != nil || contents.ReleasedBytes == 0 {
		return ""
	}
	return fmt.Sprintf("the topic's oldest %d bytes are only in the bucket, and reading them may fail: %s", contents.ReleasedBytes, h.BucketCause)
}

// readUnlessBucketFails calls read. If that fails because of the bucket, it returns a diagnosis instead of the error.
func readUnlessBucketFails(ctx context.Context, src Source, h *Health, read Read) (Next, *Result, error) {
	if contents, err := src.Contents(ctx); err != nil || contents.ReleasedBytes == 0 {
		found, err := read(ctx)
		return found, nil, err
	}
	limited, cancel := context.WithTimeout(ctx, bucketReadTimeout)
	defer cancel()
	found, err := read(limited)
	if err == nil || status.CodeOf(err) != status.Unavailable && !errors.Is(limited.Err(), context.DeadlineExceeded) {
		return found, nil, err
	}
	if h.BucketCause == "" { // this read may have been the first request that failed
		if now, err := src.Health(ctx); err == nil {
			h.BucketCause, h.BucketRemedy = now.BucketCause, now.BucketRemedy
		}
	}
	if h.BucketCause == "" {
		found, err := read(ctx)
		return found, nil, err
	}
	return found, &Result{Cause: BucketUnavailable, What: "the next records are only in the bucket: " + h.BucketCause, Do: h.BucketRemedy}, nil
}
