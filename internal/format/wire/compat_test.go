package wire

import (
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

func TestReasonSurvivesRewording(t *testing.T) {
	for _, row := range status.Reasons() {
		got := StatusError(ErrorMessage(status.NewReason(row.Reason, "reworded, and about a bucket")))
		if got.Reason != row.Reason || got.Code != row.Code {
			t.Errorf("%s arrives as %s with the reason %q", row.Reason, got.Code, got.Reason)
		}
	}
}

func TestErrorsOfReleasedBrokersGetTheirReason(t *testing.T) {
	for _, tc := range []struct {
		code    status.Code
		message string
		want    status.Reason
	}{
		{status.InvalidArgument, "node \"n9\" not found: see `quire cluster nodes`", status.ReasonObjectNotFound},
		{status.InvalidArgument, "client connection \"7\" not found: it may have ended; see `quire cluster clients`", status.ReasonObjectNotFound},
		{status.InvalidArgument, "role \"r\" not found: use admin, monitor, backup, or a role created with `quire access role`", ""},
		{status.Quota, "tenant acme has reached its quota topics=2: delete a topic", status.ReasonQuotaReached},
		{status.Unavailable, "cannot read segment 4 from the bucket: timeout", status.ReasonBucketUnavailable},
		{status.Unavailable, "the queue cannot read its topic: no leader", status.ReasonQueueReadFailed},
		{status.Unavailable, "the queue cannot read its topic: cannot read segment 4 from the bucket: timeout", status.ReasonQueueBucketUnavailable},
		{status.DataCorrupt, "segment 4 is missing from the bucket", ""},
		{status.ConditionFailed, "the key has changed", status.ReasonKeyChanged},
		{status.ConditionFailed, "the key has no value", ""},
	} {
		if got := StatusError(&quirev1.Error{Code: string(tc.code), Message: tc.message}).Reason; got != tc.want {
			t.Errorf("%q (%s) has the reason %q, want %q", tc.message, tc.code, got, tc.want)
		}
	}
}
