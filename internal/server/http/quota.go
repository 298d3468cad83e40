package httpfront

import (
	"net/http"

	"github.com/quirelog/quire/internal/server/api"
)

// admit applies the client's quota before the request reserves shared memory. For routes that reserve none, it
// does nothing: the calls into package api apply the quota.
func (q *request) admit() (err error) {
	if !q.route.holdsData || !q.session.HasQuota() {
		return nil
	}
	use := api.Write
	switch {
	case q.route.access == reads:
		use = api.Read
	case q.Method == http.MethodDelete:
		use = api.Free
	}
	q.session, err = q.session.Admit(q.Context(), use)
	return err
}
