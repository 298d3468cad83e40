package authz

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/auth/acl"
)

const (
	loginLogsPerSecond, loginLogBurst = 1, 10
	// maxLoginReasonBytes limits the logged reason for a failed login, which can quote text from the header of
	// the client's token.
	maxLoginReasonBytes = 500
)

// loginLog logs why tokens of the identity provider were rejected. The audit log has only an error code, and the cause
// is often in the broker's configuration. Unauthenticated clients cause these lines, so their rate is limited.
type loginLog struct {
	log     *slog.Logger
	limit   *rate.Limiter
	omitted atomic.Int64
}

func newLoginLog(log *slog.Logger) *loginLog {
	return &loginLog{log: log, limit: rate.NewLimiter(loginLogsPerSecond, loginLogBurst)}
}

// failed logs a failure. name is empty unless the token itself was valid.
func (l *loginLog) failed(now time.Time, from, name string, err error) {
	if !l.limit.AllowN(now, 1) {
		l.omitted.Add(1)
		return
	}
	reason := err.Error()
	if name != "" && errors.Is(err, acl.ErrLogin) {
		reason = "the token is valid, but no external identity has this name: run `quire access create NAME --external`"
	}
	l.log.Warn("OIDC login failed", "from", from, "name", name, "reason", reason[:min(len(reason), maxLoginReasonBytes)], "omitted", l.omitted.Swap(0))
}
