package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/status"
)

// BucketUnavailable is the cause reported when a reader's next records are stored only in the object store bucket, and
// requests to the bucket are failing.
const BucketUnavailable = "bucket_unavailable"

// bucketReadTimeout limits a diagnostic read that may need the bucket. Without it, the client would retry the read for
// as long as the bucket fails.
const bucketReadTimeout = 3 * time.Second

// NoteProblem sets BucketCause and BucketRemedy from the first cluster problem that prevents nodes from reading the
// topic from the bucket. It ignores other problems. ofTopic is set if the problem names the topic being diagnosed.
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
