package httpfront

import (
	"context"
	"errors"
	"net"
	"net/http"

	"github.com/quirelog/quire/status"
)

// ServeAPI serves only the client API on l, whose connections must have completed their TLS handshake. It is for a
// port that is shared with another protocol, and that may be open to clients who must not reach the console, the
// metrics or the profiles. It returns nil after Shutdown.
func (s *Server) ServeAPI(l net.Listener) error {
	err := s.http.Serve(apiListener{l})
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

type apiListener struct{ net.Listener }

type apiOnlyKey struct{}

// listenerContext returns the base context for the requests of a listener.
func listenerContext(l net.Listener) context.Context {
	_, apiOnly := l.(apiListener)
	return context.WithValue(context.Background(), apiOnlyKey{}, apiOnly)
}

// isAPIOnly reports whether a request arrived through ServeAPI.
func isAPIOnly(r *http.Request) bool { return r.Context().Value(apiOnlyKey{}) == true }

var errAPIOnly = &httpError{
	status: http.StatusNotFound, err: status.New(status.InvalidArgument, "the native port serves only the API under /v1/"),
	hint: "use the broker's HTTP port for the console, health checks and metrics",
}
