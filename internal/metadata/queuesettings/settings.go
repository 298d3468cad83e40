// Package queuesettings converts the settings of a queue from and to text, and validates the names of queues and
// groups. Brokers and `quire apply` share it, so that a file can be checked before anything is changed.
package queuesettings

import (
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// The names of the settings.
const (
	MaxAttempts    = "max-attempts"
	Order          = "order"
	Backoff        = "backoff"
	MaxBackoff     = "max-backoff"
	MaxRate        = "max-rate"
	MaxConcurrency = "max-concurrency"
)

const (
	// MaxNameBytes limits the length of the name of a group or queue.
	MaxNameBytes = 249
	// MaxQueues is the default limit on the queues of a topic, and on its groups.
	MaxQueues = 10_000
)

// Names returns the names of all settings in documentation order.
func Names() []string {
	return []string{MaxAttempts, Order, Backoff, MaxBackoff, MaxRate, MaxConcurrency}
}

// Default returns the settings of a new queue.
func Default() queue.Settings { return queue.Settings{MaxAttempts: queue.DefaultAttempts} }

// Values returns all settings by name, in the text form that Set accepts.
func Values(s queue.Settings) map[string]string {
	values := map[string]string{
		MaxAttempts: strconv.FormatUint(uint64(s.MaxAttempts), 10), Order: "none", Backoff: formatDuration(s.Backoff),
		MaxBackoff: catalog.FormatDuration(s.BackoffCap), MaxRate: formatRate(s.MaxRate), MaxConcurrency: strconv.FormatUint(uint64(s.MaxConcurrency), 10),
	}
	if s.Ordered {
		values[Order] = "key"
	}
	return values
}

// Shown is like Values, but omits the settings that not all releases know, unless they are in use.
func Shown(s queue.Settings) map[string]string {
	values := Values(s)
	for _, name := range []string{Backoff, MaxBackoff, MaxRate, MaxConcurrency} {
		if values[name] == "0" {
			delete(values, name)
		}
	}
	return values
}

// formatDuration formats d without trailing zero units, for example "1h" instead of "1h0m0s".
func formatDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// Set parses value and stores it in the named setting of s.
func Set(s *queue.Settings, name, value string) error {
	switch name {
	case MaxAttempts:
		n, err := strconv.ParseUint(value, 10, 32)
		if err != nil {
			return status.New(status.InvalidArgument,
				"%s must be a non-negative integer (0 means unlimited), got %q", MaxAttempts, value)
		}
		s.MaxAttempts = uint32(n)
	case Order:
		if value != "key" && value != "none" {
			return status.New(status.InvalidArgument, "%s must be key or none, got %q", Order, value)
		}
		s.Ordered = value == "key"
	case Backoff:
		d, err := catalog.ParseDuration(value)
		if err != nil || d > queue.MaxBackoff {
			return status.New(status.InvalidArgument,
				"%s must be 0 or a duration between 1ms and %s, got %q", Backoff, formatDuration(queue.MaxBackoff), value)
		}
		s.Backoff = d
	case MaxBackoff:
		d, err := catalog.ParseDuration(value)
		if err != nil || d > queue.MaxBackoffCap {
			return status.New(status.InvalidArgument,
				"%s must be 0 or a duration between 1ms and %s, got %q", MaxBackoff, catalog.FormatDuration(queue.MaxBackoffCap), value)
		}
		s.BackoffCap = d
	case MaxRate:
		rate, ok := parseRate(value)
		if !ok {
			return status.New(status.InvalidArgument,
				"%s must be 0 (unlimited) or a number of deliveries per period of 1ms to %s, such as 100/s or 5/10m, got %q",
				MaxRate, formatDuration(queue.MaxRatePeriod), value)
		}
		s.MaxRate = rate
	case MaxConcurrency:
		n, err := strconv.ParseUint(value, 10, 32)
		if err != nil {
			return status.New(status.InvalidArgument,
				"%s must be a non-negative integer (0 means unlimited), got %q", MaxConcurrency, value)
		}
		s.MaxConcurrency = uint32(n)
	default:
		return status.New(status.InvalidArgument,
			"unknown queue setting %q: valid settings are %s", name, strings.Join(Names(), ", "))
	}
	return nil
}

// Check returns an error if settings that are each valid contradict one another.
func Check(s queue.Settings) error {
	if s.BackoffCap > 0 && s.BackoffCap < s.Backoff {
		return status.New(status.InvalidArgument, "%s must be 0 or at least %s, which is %s, got %s: change both at once",
			MaxBackoff, Backoff, formatDuration(s.Backoff), formatDuration(s.BackoffCap))
	}
	return nil
}

// CheckName returns an error if name is not a valid name for a group or queue.
func CheckName(name string) error {
	if name == "" || len(name) > MaxNameBytes {
		return status.New(status.InvalidArgument, "group or queue name must be between 1 and %d bytes, got %d", MaxNameBytes, len(name))
	}
	if !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return status.New(status.InvalidArgument, "group or queue name must be valid UTF-8 without control characters, got %q", name)
	}
	return nil
}
