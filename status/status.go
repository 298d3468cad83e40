// Package status defines Quire's error codes and its error type.
//
// Every error that Quire reports to a user has a [Code]. The native, HTTP and Redis servers and the command
// line all use the same codes. Use [CodeOf] to get the code of an error, and [Lookup] to find out whether the
// request can be retried, whether it may have taken effect, and how to fix the problem.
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
	// No means that the request had no effect.
	No Outcome = iota
	// Maybe means that the request may have taken effect.
	Maybe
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
	// What describes the error, as a sentence without a final period.
	What string
	// Do suggests a remedy, as a sentence without a final period.
	Do string
}

// Table returns one row for each code, in documentation order. The caller must not modify the result.
func Table() []Row { return table }

var table = []Row{
	{Internal, false, Maybe, 1, "the broker met an error of its own", "report it with the broker's log; a write may or may not have been applied"},
	{Unavailable, true, No, 5, "no broker answered", "check the address and that the broker runs, and in a cluster what `quire cluster status` misses, then try again"},
	{Overloaded, true, No, 5, "the broker has as much work waiting as it may hold", "slow down and try again"},
	{Timeout, true, Maybe, 5, "no answer came in time", "see `quire cluster status` for what is missing, and try again; a write may have been applied"},
	{Canceled, false, Maybe, 1, "the caller gave up", "nothing, if that was meant; a write may have been applied"},
	{Unknown, true, Maybe, 1, "the connection broke before the answer", "read back, or retry and accept that the write may be there twice"},
	{NoQuorum, true, Maybe, 5, "too few replicas answered in time", "see `quire cluster status`; writes go on by themselves when a majority is back, and this one may be applied then"},
	{InvalidArgument, false, No, 2, "the request is not well formed", "correct what the message names"},
	{InvalidName, false, No, 2, "the name is not allowed", "use 1 to 249 of a-z A-Z 0-9 . _ - that are not . or .. and do not begin with _quire"},
	{TopicNotFound, false, No, 3, "there is no such topic", "create it, or look for the right name with `quire topic list`"},
	{TopicExists, false, No, 4, "a topic of this name exists", "choose another name, or use the one that is there"},
	{TenantNotFound, false, No, 3, "there is no such tenant", "create it with `quire tenant create`, or look for the right name with `quire tenant list`"},
	{WrongTopicType, false, No, 1, "the topic is of another type", "use a topic of the type that the operation needs"},
	{NoKeyIndex, false, No, 1, "the topic does not find its keys", "create a topic with --key-index, and write to that one"},
	{KeyNotFound, false, No, 3, "the key has no value", "put one, or look for the right key with `quire cache scan`"},
	{NodeExists, false, No, 4, "another node has this name", "choose another name; this one is free a second after the node that has it has died"},
	{NodeLost, false, No, 4, "the node was removed, or another one has taken its place", "start it with an empty data directory, as a new node"},
	{NodeNeeded, false, No, 4, "the node is alive, or has what no other node has", "drain a live node (`quire cluster drain`), and remove it when that has ended; start a dead one again, or delete the topic that the message names"},
	{TooFewZones, false, No, 4, "the nodes are in fewer zones than the topic is to be in", "start nodes in other zones (`quire serve --attr zone=NAME`), see `quire cluster nodes`, or ask for fewer with spread-min, or for what there is with spread-mode=soft"},
	{CursorInvalid, false, No, 1, "the cursor is not one that this topic issued", "use the cursor exactly as it was printed, on the topic that issued it, or begin at start, end or a time"},
	{CursorTopicGone, false, No, 1, "the topic that issued the cursor was deleted", "begin the topic that has the name now at start"},
	{RecordTooLarge, false, No, 1, "a record is over its limit", "make the record smaller: a key has at most 4096 bytes, a value what the topic's max-value-bytes says"},
	{BatchTooLarge, false, No, 1, "the batch is over its limit", "send fewer records at once"},
	{BatchCorrupt, false, No, 1, "the batch is damaged or malformed", "encode it again; if it repeats, look for a fault on the way"},
	{NotAtomic, false, No, 1, "these records cannot be written all or none", "write records of one key per request"},
	{RangeMoved, true, No, 1, "the keys have moved", "look the topic up again and retry"},
	{DiskFull, true, No, 5, "the disk has no space left for appends; reads go on", "free space, or lower retention; writes resume by themselves"},
	{StoreFailed, false, Maybe, 5, "the disk failed a write or a sync, and the store stopped for ever", "check the disk, then restart the broker: it recovers what was acknowledged"},
	{DataCorrupt, false, No, 1, "stored bytes are damaged", "stop the broker and run `quire doctor` on its data directory"},
	{DataLocked, false, No, 5, "the data directory is in use by another broker or a doctor", "stop that one, or use another directory"},
	{DataOutdated, false, No, 5, "the data directory is older than its cluster has seen it: what was acknowledged since is missing", "use the newest one; without it start the node with an empty directory: the others make its copies again"},
	{DataNewer, false, No, 1, "the data directory was written by a newer version", "use that version or a later one; nothing was changed"},
	{DataReadOnly, false, No, 1, "the data directory cannot be written", "give the broker write access, or use another directory"},
	{SlowConsumer, true, No, 1, "the subscriber was too slow and asked to be disconnected then", "subscribe again from the last cursor"},
	{LimitReached, true, No, 5, "a limit is reached", "wait, close what is not needed, or raise the limit that the message names"},
	{Quota, true, No, 5, "a quota of the tenant or the identity is used up", "do what the message says, or ask an administrator for a higher quota"},
	{ConditionFailed, false, No, 4, "the condition does not hold", "read the present state and decide again"},
	{SumOverflow, false, No, 4, "the sum would not fit into 64 bits", "add less; nothing was changed"},
	{ReaderNotFound, false, No, 3, "the topic has no such group or queue", "look for the right name with `quire group list` or `quire queue list`; the first consumer makes one"},
	{StaleReceipt, false, No, 4, "the receipt names no lease of the queue that goes on", "leave the record: it was settled, or it is handed out again, to whoever claims it. Leases end with their time, and when the broker that coordinates the queue is restarted or replaced"},
	{DeadLetterNotFound, false, No, 3, "the queue has no such dead letter", "look at `quire queue dead list`; what was redriven or discarded is gone from there"},
	{MemberFenced, false, No, 4, "the group has given to others what this member read", "join again; what was read and not committed comes again, to whoever reads it now"},
	{ProducerFenced, false, No, 4, "a newer session of this producer has taken over", "stop this one; if it is the one that is meant, begin a new session"},
	{PartialDuplicate, false, No, 1, "some of the records were appended before", "send again only those that were not"},
	{OutOfOrder, true, No, 1, "an earlier record of this producer has not arrived", "send that one first, or say that it is settled, and retry"},
	{WindowFull, true, No, 1, "the producer has too many records beyond those that it has settled", "wait for answers before sending more, or send fewer records at once"},
	{ProtocolViolation, false, No, 1, "the peer does not speak this protocol", "check that the address is Quire's native port"},
	{FrameTooLarge, false, No, 1, "a frame is over its limit", "send less at once"},
	{VersionMismatch, false, No, 1, "the versions of client and broker do not fit", "bring both to versions that overlap"},
	{NotSupported, false, No, 1, "this version cannot do that, or not in this cluster yet", "do what the message says, or use a version that can"},
	{Unauthorized, false, No, 1, "the other side does not have the same secret", "give all nodes of the cluster the same secret"},
	{LoginNeeded, false, No, 1, "the broker does not know who you are", "give QUIRE_ADDR the URL that `quire access create` has printed; an administrator makes a new one"},
	{NotPermitted, false, No, 1, "your rights do not cover this", "ask an administrator; `quire access explain` says which rule decides"},
	{Untrusted, false, No, 1, "the other side's certificate is not trusted", "use the URL that `quire access create` has printed for this cluster, and compare the clocks"},
	{InsecureListen, false, No, 2, "a listener that is not on loopback needs TLS and authentication", "listen on 127.0.0.1, or say --insecure if the network is trusted"},
	{UsageError, false, No, 2, "the command is not well formed", "see --help"},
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
}

// New returns an Error with the given code and a message formatted as by [fmt.Errorf]. The operand of a %w verb
// becomes the cause.
func New(c Code, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	message := strings.TrimSuffix(err.Error(), " ("+string(c)+")") // avoid repeating the code of a wrapped error
	return &Error{Code: c, Message: message, Err: errors.Unwrap(err)}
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

// Hint returns the suggested remedy for the error's code, as a sentence without a final period.
func (e *Error) Hint() string { return Lookup(e.Code).Do }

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
