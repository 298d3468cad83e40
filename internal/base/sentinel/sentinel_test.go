package sentinel

import (
	"errors"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestSentinelMatchesByIdentityAndKeepsItsCode(t *testing.T) {
	s, plain := New(status.Unavailable, "no leader"), status.New(status.Unavailable, "no leader")
	if errors.Is(plain, s) || errors.Is(New(status.Unavailable, "no leader"), s) {
		t.Error("another error with the same code and message matches the sentinel")
	}
	if !errors.Is(status.New(status.Unknown, "retry failed: %w", s), s) {
		t.Error("an error that wraps the sentinel does not match it")
	}
	if status.CodeOf(s) != status.Unavailable || !errors.Is(s, plain) || s.Error() != plain.Error() {
		t.Errorf("the sentinel is %q with code %s, want it to look like %q", s, status.CodeOf(s), plain)
	}
}
