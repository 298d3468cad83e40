package jsonl

import (
	"strconv"
	"time"
)

// JobError is a failed attempt of a job.
type JobError struct {
	Attempt          int
	Time             time.Time
	Consumer, Reason string
}

// appendErrors appends the field errors to an open JSON object, unless there are none.
func appendErrors(dst []byte, errors []JobError) []byte {
	if len(errors) == 0 {
		return dst
	}
	dst = append(dst, `,"errors":[`...)
	for _, e := range errors {
		dst = strconv.AppendInt(append(dst, `{"attempt":`...), int64(e.Attempt), 10)
		if dst = AppendTime(append(dst, `,"time":`...), e.Time); e.Consumer != "" {
			dst = AppendString(append(dst, `,"consumer":`...), e.Consumer)
		}
		dst = append(AppendString(append(dst, `,"reason":`...), e.Reason), "},"...)
	}
	return append(dst[:len(dst)-1], ']')
}
