package native

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/format/wire"
)

// Config configures a Server. Zero fields take their default values.
type Config struct {
	// Name is the program name and version reported to clients. The default is "quire".
	Name string
	// Log receives the server's log output. By default it is discarded.
	Log *slog.Logger
	// Registerer, if non-nil, is used to register the server's metrics.
	Registerer prometheus.Registerer

	// MaxConnections limits the number of open connections. The default is 10,000 and the maximum is 1,000,000.
	MaxConnections int
	// MaxInFlight limits the requests in flight on one connection. The default and maximum is 1,024.
	MaxInFlight int

	// ProduceBytes limits the payload bytes of one connection that are being read or are waiting for the
	// broker. The default is 64 MiB and the minimum is one frame, 16 MiB.
	ProduceBytes int64
	// ProduceBytesInAll is the same limit across all connections. The default is 1 GiB and the minimum is
	// ProduceBytes.
	ProduceBytesInAll int64
	// QueuedBytes limits the response bytes queued for writing on one connection. The default is 64 MiB and the
	// minimum is one frame, 16 MiB.
	QueuedBytes int64
	// QueuedBytesInAll is the same limit across all connections. The default is 1 GiB and the minimum is
	// QueuedBytes.
	QueuedBytesInAll int64

	// HandshakeTimeout limits the duration of the handshake. The default is 10 seconds.
	HandshakeTimeout time.Duration
	// FrameTimeout limits the time to receive a frame once it has started. There is no idle timeout between
	// frames. The default is 60 seconds.
	FrameTimeout time.Duration
	// WriteStall is how long a client may leave its responses unread before it is disconnected. The default is
	// 30 seconds. While QueuedBytesInAll is exhausted, the shorter contendedStall applies.
	WriteStall time.Duration
}

// withDefaults fills in the defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	if c.Name == "" {
		c.Name = "quire"
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	const most = 1 << 40
	err := errors.Join(
		bound("MaxConnections", &c.MaxConnections, 10_000, 1, 1_000_000),
		bound("MaxInFlight", &c.MaxInFlight, wire.MaxInFlight, 1, wire.MaxInFlight),
		bound("ProduceBytes", &c.ProduceBytes, 64<<20, wire.MaxFrame, most),
		bound("QueuedBytes", &c.QueuedBytes, 64<<20, wire.MaxFrame, most),
		bound("HandshakeTimeout", &c.HandshakeTimeout, 10*time.Second, 1, time.Hour),
		bound("FrameTimeout", &c.FrameTimeout, time.Minute, 1, time.Hour),
		bound("WriteStall", &c.WriteStall, 30*time.Second, 1, time.Hour),
	)
	// The server-wide limits must be at least the per-connection limits.
	return c, errors.Join(
		err,
		bound("ProduceBytesInAll", &c.ProduceBytesInAll, max(1<<30, c.ProduceBytes), c.ProduceBytes, most),
		bound("QueuedBytesInAll", &c.QueuedBytesInAll, max(1<<30, c.QueuedBytes), c.QueuedBytes, most),
	)
}

// bound sets a zero field to its default and checks that the value is between low and high.
func bound[T ~int | ~int64](name string, field *T, fallback, low, high T) error {
	if *field == 0 {
		*field = fallback
	}
	if *field < low || *field > high {
		return fmt.Errorf("native server: %s must be between %v and %v, got %v", name, low, high, *field)
	}
	return nil
}
