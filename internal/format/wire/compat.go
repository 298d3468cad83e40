package wire

import (
	"regexp"

	"github.com/quirelog/quire/status"
)

// releasedTexts has the messages by which errors are recognized if their sender gives no reason, as the releases up to dae24d8e
// do. It is the only Go code that compares the wording of Quire's errors. The first match applies.
//
// Those releases also compare these texts in the errors that they receive, so the messages cannot be reworded while they are
// supported.
var releasedTexts = []struct {
	reason  status.Reason
	pattern *regexp.Regexp
}{
	{status.ReasonObjectNotFound, regexp.MustCompile(" not found: (it may have ended; )?see `quire ")},
	{status.ReasonQuotaReached, regexp.MustCompile(`has reached its quota \S+: `)},
	{status.ReasonQueueBucketUnavailable, regexp.MustCompile(`(?s)^the queue cannot read its topic:.* bucket`)},
	{status.ReasonQueueReadFailed, regexp.MustCompile(`^the queue cannot read its topic: `)},
	{status.ReasonBucketUnavailable, regexp.MustCompile(` bucket`)},
	{status.ReasonKeyChanged, regexp.MustCompile(`^the key has changed$`)},
	{status.ReasonOtherKeyChanged, regexp.MustCompile(`^another key of the atomic write has changed$`)},
	{status.ReasonKeysApart, regexp.MustCompile(`^the keys of an atomic write belong to several ranges$`)},
	{status.ReasonNotInteger, regexp.MustCompile(`^value is not an integer or out of range$`)},
	{status.ReasonNotFloat, regexp.MustCompile(`^value is not a valid float$`)},
	{status.ReasonIntegerOverflow, regexp.MustCompile(`^increment or decrement would overflow$`)},
	{status.ReasonNotFinite, regexp.MustCompile(`^increment would produce NaN or Infinity$`)},
	{status.ReasonValueTooLong, regexp.MustCompile(`^the resulting value would exceed the topic's max-value-bytes$`)},
}

// ReceivedReason returns the reason of an error from another process: the one that was sent, or else the one that the message
// implies.
func ReceivedReason(sent string, code status.Code, message string) status.Reason {
	if sent != "" {
		return status.Reason(sent)
	}
	for _, t := range releasedTexts {
		if t.reason.Code() == code && t.pattern.MatchString(message) {
			return t.reason
		}
	}
	return ""
}
