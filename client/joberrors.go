package client

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// JobError describes a failed attempt of a job. From feature level 10, a job keeps its last five, also as a dead letter and
// after a redrive.
type JobError struct {
	Attempt int
	Time    time.Time
	// Consumer names the holder of the lease, if it is known.
	Consumer string
	// Reason is the reason that the consumer gave, if any, or a note that the lease expired. It has at most 1,024 bytes.
	Reason string
}

func jobErrorsOf(list []*quirev1.JobError) (errors []JobError) {
	for _, e := range list {
		errors = append(errors, JobError{int(e.Attempt), ident.Timestamp(e.TimeUs).Time(), e.Consumer, e.Reason})
	}
	return errors
}

// Errors returns the job's last failed attempts, oldest first. A job that is done has none.
func (s JobStatus) Errors() []JobError {
	var m quirev1.JobResponse
	_ = m.UnmarshalVT([]byte(s.errors)) // it is the result of encodeErrors
	return jobErrorsOf(m.Errors)
}

func encodeErrors(list []*quirev1.JobError) string {
	b, _ := (&quirev1.JobResponse{Errors: list}).MarshalVT() // encoding to memory cannot fail
	return string(b)
}
