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
// topic from the bucket. It also sets KeyMemoryFull. ofTopic is set if the problem names the topic being diagnosed.
func (h *Health) NoteProblem(kind, cause, remedy string, ofTopic bool) {
	h.KeyMemoryFull = h.KeyMemoryFull || kind == KeyMemoryFull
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

// Prober is a Source that can also read the topic. The diagnosis of a group or queue uses it to find out whether a
// failing bucket has the next records.
type Prober interface {
	AtCursor(cursor string) Read
	AtTime(t time.Time) Read
}

// unlessBucketFails returns r, the diagnosis of a group or queue, unless r names no deeper cause and the next records
// cannot be read from the bucket. Consumers that exit on such errors are missing because of the bucket too.
func unlessBucketFails(ctx context.Context, src Source, h *Health, r Result, next func(Prober) Read) Result {
	p, ok := src.(Prober)
	symptom := r.Cause == NothingWrong || r.Cause == NoMembers || r.Cause == TooManyMembers || r.Cause == NoWorkers || r.Cause == ClaimsFailing
	if !ok || !symptom || !hasReleasedRecords(ctx, src) {
		return r
	}
	if _, failed, _ := readBriefly(ctx, next(p)); failed {
		if failure := bucketFailure(ctx, src, h); failure != nil {
			return *failure
		}
	}
	return r
}

// readUnlessBucketFails calls read. If that fails because of the bucket, it returns a diagnosis instead of the error.
func readUnlessBucketFails(ctx context.Context, src Source, h *Health, read Read) (Next, *Result, error) {
	if hasReleasedRecords(ctx, src) {
		found, failed, err := readBriefly(ctx, read)
		if !failed {
			return found, nil, err
		}
		if failure := bucketFailure(ctx, src, h); failure != nil {
			return found, failure, nil
		}
	}
	found, err := read(ctx)
	return found, nil, err
}

func hasReleasedRecords(ctx context.Context, src Source) bool {
	contents, err := src.Contents(ctx)
	return err == nil && contents.ReleasedBytes > 0
}

// readBriefly calls read with bucketReadTimeout, and reports whether it failed in a way that a bucket can cause.
func readBriefly(ctx context.Context, read Read) (found Next, unavailable bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, bucketReadTimeout)
	defer cancel()
	found, err = read(ctx)
	return found, err != nil && (status.CodeOf(err) == status.Unavailable || errors.Is(ctx.Err(), context.DeadlineExceeded)), err
}

// bucketFailure returns the diagnosis for a read that has failed, or nil if the cluster reports no problem with the
// bucket.
func bucketFailure(ctx context.Context, src Source, h *Health) *Result {
	if h.BucketCause == "" { // the read may have been the first request that failed
		if now, err := src.Health(ctx); err == nil {
			h.BucketCause, h.BucketRemedy = now.BucketCause, now.BucketRemedy
		}
	}
	if h.BucketCause == "" {
		return nil
	}
	return &Result{Cause: BucketUnavailable, What: "the next records are only in the bucket: " + h.BucketCause, Do: h.BucketRemedy}
}
