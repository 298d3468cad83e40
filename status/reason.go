package status

import "errors"

// Reason identifies one cause of an error more precisely than its [Code]. Reasons are stable, whereas messages may be reworded.
// Most errors have none. A program must treat a reason that it does not know like no reason.
type Reason string

// The reasons. [Reasons] describes each of them.
const (
	ReasonObjectNotFound         Reason = "object_not_found"
	ReasonQuotaReached           Reason = "quota_reached"
	ReasonBucketUnavailable      Reason = "bucket_unavailable"
	ReasonQueueReadFailed        Reason = "queue_read_failed"
	ReasonQueueBucketUnavailable Reason = "queue_bucket_unavailable"
	ReasonKeyChanged             Reason = "key_changed"
	ReasonOtherKeyChanged        Reason = "other_key_changed"
	ReasonKeysApart              Reason = "keys_apart"
	ReasonNotInteger             Reason = "not_integer"
	ReasonNotFloat               Reason = "not_float"
	ReasonIntegerOverflow        Reason = "integer_overflow"
	ReasonNotFinite              Reason = "not_finite"
	ReasonValueTooLong           Reason = "value_too_long"
	ReasonJobDone                Reason = "job_done"
	ReasonJobDead                Reason = "job_dead"
	ReasonJobCommitting          Reason = "job_committing"
	ReasonReadOnly               Reason = "read_only"
)

// ReasonRow describes a reason.
type ReasonRow struct {
	Reason Reason
	// Code is the code of every error with this reason.
	Code Code
	// Description is the meaning of the reason, as a sentence without a final period.
	Description string
}

// Reasons returns one row for each reason, in documentation order. The caller must not modify the result.
func Reasons() []ReasonRow { return reasons }

var reasons = []ReasonRow{
	{ReasonObjectNotFound, InvalidArgument, "the identity, role, token, node, vnode or connection does not exist"},
	{ReasonQuotaReached, Quota, "the message names the quota and ends with advice that is more precise than the hint"},
	{ReasonBucketUnavailable, Unavailable, "the records are in a bucket that the broker cannot read"},
	{ReasonQueueReadFailed, Unavailable, "the queue has a coordinator, but it cannot read the topic"},
	{ReasonQueueBucketUnavailable, Unavailable, "the queue has a coordinator, but its next records are in a bucket that it cannot read"},
	{ReasonKeyChanged, ConditionFailed, "a key of an atomic write has changed since it was read"},
	{ReasonOtherKeyChanged, ConditionFailed, "another key of the same atomic write has changed"},
	{ReasonKeysApart, NotAtomic, "the keys of an atomic write belong to several ranges"},
	{ReasonNotInteger, InvalidArgument, "the value to increment is not a 64-bit integer"},
	{ReasonNotFloat, InvalidArgument, "the value to increment is not a number"},
	{ReasonIntegerOverflow, SumOverflow, "the incremented value would overflow 64 bits"},
	{ReasonNotFinite, SumOverflow, "the incremented value would be NaN or infinite"},
	{ReasonValueTooLong, RecordTooLarge, "the modified value would exceed the topic's max-value-bytes"},
	{ReasonJobDone, ConditionFailed, "the job to cancel or run is already done"},
	{ReasonJobDead, ConditionFailed, "the job to cancel or run is a dead letter"},
	{ReasonJobCommitting, Unavailable, "the transaction of the job to cancel has no outcome yet"},
	{ReasonReadOnly, Unavailable, "the cluster is read-only, for a switchover or because its standby was promoted"},
}

// Code returns the code of errors with this reason, or [Internal] if the reason is unknown.
func (r Reason) Code() Code {
	for _, row := range reasons {
		if row.Reason == r {
			return row.Code
		}
	}
	return Internal
}

// NewReason is like [New] for an error with the given reason and that reason's code.
func NewReason(r Reason, format string, args ...any) *Error {
	e := New(r.Code(), format, args...)
	e.Reason = r
	return e
}

// ReasonOf returns the reason of the first [Error] in err's chain, or "" if there is none.
func ReasonOf(err error) Reason {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}
