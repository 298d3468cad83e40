// Package status defines Quire's error codes and its error type.
//
// Every error that Quire reports to a user has a [Code]. The native, HTTP and Redis servers and the command
// line all use the same codes. Use [CodeOf] to get the code of an error, and [Lookup] to find out whether the
// request can be retried, whether it may have taken effect, and how to fix the problem. Some errors also
// have a [Reason], so that no program needs to compare messages.
package status

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Code identifies a kind of error. Codes are stable, so scripts and clients can rely on them.
type Code string

// The error codes. [Table] describes each of them.
const (
	Internal           Code = "internal"
	Unavailable        Code = "unavailable"
	Overloaded         Code = "overloaded"
	Timeout            Code = "timeout"
	Canceled           Code = "canceled"
	Unknown            Code = "unknown_outcome"
	NoQuorum           Code = "no_quorum"
	InvalidArgument    Code = "invalid_argument"
	InvalidName        Code = "invalid_name"
	TopicNotFound      Code = "topic_not_found"
	TopicExists        Code = "topic_exists"
	TenantNotFound     Code = "tenant_not_found"
	WrongTopicType     Code = "wrong_topic_type"
	NoKeyIndex         Code = "no_key_index"
	KeyNotFound        Code = "key_not_found"
	RecordNotFound     Code = "record_not_found"
	NodeExists         Code = "node_exists"
	NodeLost           Code = "node_lost"
	NodeNeeded         Code = "node_needed"
	CursorInvalid      Code = "cursor_invalid"
	CursorTopicGone    Code = "cursor_topic_gone"
	RecordTooLarge     Code = "record_too_large"
	BatchTooLarge      Code = "batch_too_large"
	BatchCorrupt       Code = "batch_corrupt"
	NotAtomic          Code = "not_atomic"
	RangeMoved         Code = "range_moved"
	DiskFull           Code = "disk_full"
	StoreFailed        Code = "store_failed"
	DataCorrupt        Code = "data_corrupt"
	DataLocked         Code = "data_locked"
	DataOutdated       Code = "data_outdated"
	DataNewer          Code = "data_newer"
	DataReadOnly       Code = "data_read_only"
	SlowConsumer       Code = "slow_consumer"
	LimitReached       Code = "limit_reached"
	Quota              Code = "quota"
	ConditionFailed    Code = "condition_failed"
	SumOverflow        Code = "sum_overflow"
	ReaderNotFound     Code = "reader_not_found"
	StaleReceipt       Code = "stale_receipt"
	DeadLetterNotFound Code = "dead_letter_not_found"
	MemberFenced       Code = "member_fenced"
	ProducerFenced     Code = "producer_fenced"
	PartialDuplicate   Code = "partial_duplicate"
	OutOfOrder         Code = "out_of_order"
	WindowFull         Code = "window_full"
	ProtocolViolation  Code = "protocol_violation"
	FrameTooLarge      Code = "frame_too_large"
	VersionMismatch    Code = "version_unsupported"
	NotSupported       Code = "not_supported"
	Unauthorized       Code = "unauthorized"
	LoginNeeded        Code = "login_needed"
	NotPermitted       Code = "not_permitted"
	Untrusted          Code = "untrusted"
	InsecureListen     Code = "insecure_listen"
	TooFewZones        Code = "too_few_zones"
	UsageError         Code = "usage"
)

// Outcome indicates whether a failed request may have taken effect.
type Outcome uint8

// The possible outcomes of a failed request.
const (
	// NotApplied means that the request had no effect.
	NotApplied Outcome = iota
	// MaybeApplied means that the request may have taken effect.
	MaybeApplied
)

const (
	// No is the former name of [NotApplied].
	//
	// Deprecated: Use [NotApplied].
	No = NotApplied
	// Maybe is the former name of [MaybeApplied].
	//
	// Deprecated: Use [MaybeApplied].
	Maybe = MaybeApplied
)

// Row describes an error code.
type Row struct {
	Code Code
	// Retryable indicates that the same request may succeed later.
	Retryable bool
	// Outcome indicates whether a request that failed with this code may have taken effect.
	Outcome Outcome
	// Exit is the exit status of the command line: 1 for a general failure, 2 for a usage error, 3 for not
	// found, 4 for a failed condition, and 5 for unavailable.
	Exit int
	// What holds the description.
	//
	// Deprecated: Use [Row.Description].
	What string
	// Do holds the remedy.
	//
	// Deprecated: Use [Row.Remedy].
	Do string
}

// Description returns the meaning of the code, as a sentence without a final period.
func (r Row) Description() string { return r.What }

// Remedy returns the default advice for the code, as a sentence without a final period. It applies to every
// operation that can fail with the code.
func (r Row) Remedy() string { return r.Do }

// Table returns one row for each code, in documentation order. The caller must not modify the result.
func Table() []Row { return table }

var table = []Row{
	{Internal, false, MaybeApplied, 1, "an internal error occurred", "report it with the broker's log; the request may have been processed"},
	{Unavailable, true, NotApplied, 5, "the broker is unavailable", "check the address and that the broker is running (for a cluster, run `quire cluster status`), then retry"},
	{Overloaded, true, NotApplied, 5, "the broker is overloaded", "reduce the request rate and retry"},
	{Timeout, true, MaybeApplied, 5, "the request timed out", "check `quire cluster status` and retry; the request may have been processed"},
	{Canceled, false, MaybeApplied, 1, "the request was canceled", "retry if the cancellation was not intended; the request may have been processed"},
	{Unknown, true, MaybeApplied, 1, "it is not known whether the request took effect", "the request may have been processed: retry if it is safe to repeat, or check its result first"},
	{NoQuorum, true, MaybeApplied, 5, "too few replicas responded in time", "check `quire cluster status` and restart the nodes that are down; the request may still complete once a majority is back"},
	{InvalidArgument, false, NotApplied, 2, "the request is invalid", "correct the argument named in the message"},
	{InvalidName, false, NotApplied, 2, "the name is invalid", "choose another name; a topic name has 1 to 249 characters from a-z A-Z 0-9 . _ - and must not be . or .. or start with _quire"},
	{TopicNotFound, false, NotApplied, 3, "the topic does not exist", "create it, or check the name with `quire topic list`"},
	{TopicExists, false, NotApplied, 4, "the topic already exists", "choose another name, or use the existing topic"},
	{TenantNotFound, false, NotApplied, 3, "the tenant does not exist", "create it with `quire tenant create`, or check the name with `quire tenant list`"},
	{WrongTopicType, false, NotApplied, 1, "the operation is not supported for this topic type", "check the topic's type with `quire topic describe`, and use a topic of the required type"},
	{NoKeyIndex, false, NotApplied, 1, "the topic has no key index", "use a topic that was created with --key-index"},
	{KeyNotFound, false, NotApplied, 3, "the key has no value", "check the key with `quire cache scan`; it may have expired or been deleted"},
	{RecordNotFound, false, NotApplied, 3, "the record does not exist", "check the ID and the topic; retention, compaction or a trim may have removed the record"},
	{NodeExists, false, NotApplied, 4, "another node already has this name", "choose another name, or stop the other node and wait a second for the name to be released"},
	{NodeLost, false, NotApplied, 4, "the node was removed or replaced", "start it as a new node with an empty data directory"},
	{NodeNeeded, false, NotApplied, 4, "the node is still alive, or holds the only copy of some data", "if the node is alive, run `quire cluster drain` and remove it when the drain completes; if it is dead, restart it, or delete the topic that depends on it, which destroys its records"},
	{TooFewZones, false, NotApplied, 4, "the cluster has fewer zones than the topic requires", "check `quire cluster nodes` and add nodes in other zones (`quire serve --attr zone=NAME`), lower spread-min, or set spread-mode=soft"},
	{CursorInvalid, false, NotApplied, 1, "the cursor is not valid for this topic", "pass the cursor unmodified to the topic that issued it, or read from start, end or a time"},
	{CursorTopicGone, false, NotApplied, 1, "the topic that issued the cursor was deleted", "discard the cursor and read the new topic from start"},
	{RecordTooLarge, false, NotApplied, 1, "the record exceeds the size limit", "keep the key within 4096 bytes and the value within the topic's max-value-bytes"},
	{BatchTooLarge, false, NotApplied, 1, "the batch exceeds the size limit", "send fewer records per request"},
	{BatchCorrupt, false, NotApplied, 1, "the batch is corrupt or malformed", "encode the batch again and retry; if the error persists, check the client and the network"},
	{NotAtomic, false, NotApplied, 1, "the records cannot be written atomically", "write records for only one key per request"},
	{RangeMoved, true, NotApplied, 1, "the key range has moved", "refresh the topic's metadata and retry"},
	{DiskFull, true, NotApplied, 5, "the disk is full; reads are still served", "free disk space, or lower retention, which deletes the oldest records; writes resume automatically"},
	{StoreFailed, false, MaybeApplied, 5, "the store stopped after a disk write or sync failed", "check the disk, then restart the broker to recover all acknowledged data"},
	{DataCorrupt, false, NotApplied, 1, "stored data is corrupt", "for an object in a bucket, run `quire bucket check`; otherwise stop the broker and run `quire doctor` on its data directory"},
	{DataLocked, false, NotApplied, 5, "the data directory is in use by another broker or by quire doctor", "stop the other process, or use another directory"},
	{DataOutdated, false, NotApplied, 5, "the data directory is an outdated copy that lacks acknowledged writes", "use the node's latest data directory, or start it with an empty one so that the other nodes restore its replicas; records that only this node had are then lost"},
	{DataNewer, false, NotApplied, 1, "the data was written by a newer version of Quire", "upgrade to that version or a later one; the data was not modified"},
	{DataReadOnly, false, NotApplied, 1, "the data directory is not writable", "give the broker write access, or use another directory"},
	{SlowConsumer, true, NotApplied, 1, "the subscriber fell too far behind and was disconnected", "subscribe again from the last cursor"},
	{LimitReached, true, NotApplied, 5, "a limit was reached", "reduce usage of the resource named in the message, then retry; only some limits are configurable (see docs/reference/limits.md)"},
	{Quota, true, NotApplied, 5, "a tenant or identity quota was exceeded", "reduce usage, or ask an administrator to raise the quota"},
	{ConditionFailed, false, NotApplied, 4, "a precondition failed", "check the current state, and retry if the request still applies"},
	{SumOverflow, false, NotApplied, 4, "the sum would overflow 64 bits", "use a smaller delta; the counter was not changed"},
	{ReaderNotFound, false, NotApplied, 3, "the group or queue does not exist", "check the name with `quire group list` or `quire queue list`; a group or queue is created by its first consumer"},
	{StaleReceipt, false, NotApplied, 4, "the receipt does not match an active lease", "stop processing the record: it is finished or canceled, or will be redelivered. A lease ends when it expires, when its job is canceled, or when the queue's coordinator crashes or restarts"},
	{DeadLetterNotFound, false, NotApplied, 3, "the dead letter does not exist", "check the ID with `quire queue dead list`; it may already have been redriven or discarded"},
	{MemberFenced, false, NotApplied, 4, "the group reassigned this member's keys", "rejoin the group; uncommitted records are redelivered to the members that now own their keys"},
	{ProducerFenced, false, NotApplied, 4, "the producer was fenced by a newer session", "stop this producer, or start a new session to take over again"},
	{PartialDuplicate, false, NotApplied, 1, "some of the records were already appended", "resend only the records that were not appended"},
	{OutOfOrder, true, NotApplied, 1, "an earlier record from this producer is missing", "send the earlier record first, or mark its sequence number as settled, then retry"},
	{WindowFull, true, NotApplied, 1, "the producer has too many unacknowledged records", "wait for acknowledgements before sending more, or send smaller batches"},
	{ProtocolViolation, false, NotApplied, 1, "the peer violated the protocol", "check that the address is Quire's native port"},
	{FrameTooLarge, false, NotApplied, 1, "the frame exceeds the size limit", "send less data per request"},
	{VersionMismatch, false, NotApplied, 1, "the protocol or format versions are incompatible", "upgrade the older client or broker"},
	{NotSupported, false, NotApplied, 1, "the operation is not supported by this version or configuration", "see the message for the requirement; new features are available only after all nodes are upgraded"},
	{Unauthorized, false, NotApplied, 1, "the cluster secrets do not match", "configure the same secret on all nodes of the cluster"},
	{LoginNeeded, false, NotApplied, 1, "authentication is required", "use the credentials printed by `quire access create` (on the command line, set QUIRE_ADDR to the URL), or ask an administrator for new ones"},
	{NotPermitted, false, NotApplied, 1, "permission was denied", "ask an administrator for access; `quire access explain` shows which rule applies"},
	{Untrusted, false, NotApplied, 1, "the peer's TLS certificate is not trusted", "use the URL that `quire access create` printed for this cluster, and check the clocks on both hosts"},
	{InsecureListen, false, NotApplied, 2, "a non-loopback listener requires TLS and authentication", "listen on 127.0.0.1, or pass --insecure if the network is trusted"},
	{UsageError, false, NotApplied, 2, "the command line is invalid", "see --help"},
}

// Lookup returns the row for c. For an unknown code, it returns the row of [Internal] with Code set to c.
func Lookup(c Code) Row {
	for _, r := range table {
		if r.Code == c {
			return r
		}
	}
	r := table[0]
	r.Code = c
	return r
}

// Error is an error with a [Code]. All of Quire's APIs return it.
type Error struct {
	Code Code
	// Message describes this occurrence, including the relevant names and values.
	Message string
	// Err is the underlying cause, if any. It is not sent over the network.
	Err error
	// RetryAfter is how long to wait before retrying a [Quota] error. It is 0 if waiting will not help.
	RetryAfter time.Duration
	// Permanent reports that the same request cannot succeed by waiting, although other errors with this code can.
	Permanent bool
	// Reason identifies the cause more precisely than Code. It is empty for most errors.
	Reason Reason
}

// New returns an Error with the given code and a message formatted as by [fmt.Errorf]. The operand of a %w verb
// becomes the cause. If it has the same code, the result keeps its [Reason].
func New(c Code, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	message := strings.TrimSuffix(err.Error(), " ("+string(c)+")") // avoid repeating the code of a wrapped error
	e := &Error{Code: c, Message: message, Err: errors.Unwrap(err)}
	if CodeOf(e.Err) == c {
		e.Reason = ReasonOf(e.Err)
	}
	return e
}

// Error returns the message, followed by the code in parentheses.
func (e *Error) Error() string { return e.Message + " (" + string(e.Code) + ")" }

// Unwrap returns the underlying cause.
func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is an *Error with the same code. This allows errors.Is(err, &status.Error{Code:
// status.TopicNotFound}).
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// Retryable reports whether the same request may succeed later.
func (e *Error) Retryable() bool { return Lookup(e.Code).Retryable && !e.Permanent }

// NewPermanent is like New for a request that cannot succeed by waiting, although its code is retryable.
func NewPermanent(c Code, format string, args ...any) *Error {
	e := New(c, format, args...)
	e.Permanent = true
	return e
}

// IsPermanent reports whether the first Error in err's chain is marked Permanent.
func IsPermanent(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Permanent
}

// Hint returns the suggested remedy for the error's code or reason, as a sentence without a final period.
func (e *Error) Hint() string {
	if e.Reason == ReasonReadOnly {
		return "retry when the switchover has ended, or connect to the promoted cluster"
	}
	return Lookup(e.Code).Remedy()
}

// CodeOf returns the code of the first [Error] in err's chain. It returns [Internal] if there is none, and ""
// if err is nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return Internal
}

// RetryAfterOf returns the RetryAfter of the first [Error] in err's chain, or 0 if there is none.
func RetryAfterOf(err error) time.Duration {
	var e *Error
	if errors.As(err, &e) {
		return e.RetryAfter
	}
	return 0
}
