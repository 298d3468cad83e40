package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// kafkaError is an error with one of Kafka's codes and a cause of our own.
type kafkaError struct {
	code  *kerr.Error
	cause error
}

func newError(code *kerr.Error, format string, args ...any) error {
	return &kafkaError{code, fmt.Errorf(format, args...)}
}

func (e *kafkaError) Error() string   { return e.cause.Error() }
func (e *kafkaError) Unwrap() []error { return []error{e.code, e.cause} }

// errorCodes holds the codes that depend on the request. A client decides by the code whether to retry, and retries
// only the codes that it expects from that request.
type errorCodes struct {
	// denied is for a missing permission, transient for an error that a retry may overcome, and invalid for a bad argument.
	denied, transient, invalid *kerr.Error
}

var (
	// topicCodes make a client refresh its metadata before it retries, and so find another node.
	topicCodes    = &errorCodes{kerr.TopicAuthorizationFailed, kerr.NotLeaderForPartition, kerr.InvalidRequest}
	produceCodes  = &errorCodes{kerr.TopicAuthorizationFailed, kerr.NotLeaderForPartition, kerr.InvalidRecord}
	metadataCodes = &errorCodes{kerr.TopicAuthorizationFailed, kerr.LeaderNotAvailable, kerr.InvalidTopicException}
	adminCodes    = &errorCodes{kerr.TopicAuthorizationFailed, kerr.RequestTimedOut, kerr.InvalidConfig}
	groupCodes    = &errorCodes{kerr.GroupAuthorizationFailed, kerr.CoordinatorNotAvailable, kerr.InvalidRequest}
)

// of returns the code for an error of the request API, or the code that err already has.
func (c *errorCodes) of(err error) *kerr.Error {
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return code
	}
	code := status.CodeOf(err)
	switch code {
	case status.TopicNotFound, status.CursorTopicGone:
		return kerr.UnknownTopicOrPartition
	case status.CursorInvalid:
		return kerr.OffsetOutOfRange
	case status.TopicExists:
		return kerr.TopicAlreadyExists
	case status.InvalidName, status.WrongTopicType:
		return kerr.InvalidTopicException
	case status.NotPermitted:
		return c.denied
	case status.InvalidArgument, status.UsageError:
		return c.invalid
	case status.RecordTooLarge, status.BatchTooLarge:
		return kerr.MessageTooLarge
	case status.OutOfOrder, status.PartialDuplicate:
		return kerr.OutOfOrderSequenceNumber
	case status.ProducerFenced:
		return kerr.InvalidProducerEpoch
	}
	switch {
	case errors.Is(err, api.ErrKafkaEpochFenced):
		return kerr.FencedLeaderEpoch
	case errors.Is(err, api.ErrKafkaEpochUnknown):
		return kerr.UnknownLeaderEpoch
	case isTransient(err):
		return c.transient
	case code == status.Quota, code == status.LimitReached, code == status.NotSupported, code == status.TooFewZones:
		return kerr.PolicyViolation
	}
	return kerr.UnknownServerError
}

// isTransient reports whether the same request may succeed later, perhaps on another node.
func isTransient(err error) bool {
	switch code := status.CodeOf(err); code {
	case status.Quota:
		return status.RetryAfterOf(err) > 0
	case status.OutOfOrder:
		return false
	case status.Canceled, status.Unknown, status.Timeout, status.StoreFailed:
		return true
	default:
		return status.Lookup(code).Retryable && !status.IsPermanent(err) ||
			errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	}
}

// errorCode returns the code with which this request reports err, or 0 if err is nil. It counts the error, and logs it
// if its code does not tell the client what is wrong.
func (k *call) errorCode(err error) int16 {
	if err == nil {
		return 0
	}
	code := cmp.Or(k.row.codes, topicCodes).of(err)
	k.srv.metrics.errors.WithLabelValues(k.row.key.Name(), code.Message).Inc()
	switch code {
	case kerr.UnknownServerError, kerr.PolicyViolation, kerr.InvalidTopicException, kerr.InvalidRecord, kerr.MessageTooLarge, kerr.UnknownLeaderEpoch,
		kerr.UnsupportedVersion, kerr.UnsupportedForMessageFormat, kerr.SaslAuthenticationFailed, kerr.TransactionalIDAuthorizationFailed:
		k.srv.warn("rejected a kafka request", "request", k.row.key.Name(), "client", k.clientAddress(), "error", err)
	}
	return code.Code
}

// describeError returns the code and the message with which this request reports err, which may be nil.
func (k *call) describeError(err error) (code int16, message *string) {
	if err == nil {
		return 0, nil
	}
	const maxMessageBytes = 1 << 10 // messages may quote the request
	text := err.Error()
	return k.errorCode(err), new(text[:min(len(text), maxMessageBytes)])
}
