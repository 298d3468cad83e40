package queuesettings

import (
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/queue"
)

// Table describes all settings to users, in documentation order.
func Table() []catalog.Setting {
	defaults := Values(Default())
	return []catalog.Setting{
		{
			Name: MaxAttempts, Default: defaults[MaxAttempts], Allowed: "0, or a number of deliveries",
			Meaning: "the number of deliveries before a record becomes a dead letter; 0 sets no limit",
		},
		{
			Name: Order, Default: defaults[Order], Allowed: "none, key",
			Meaning: "with key, the records of each key are delivered in order, one at a time",
		},
		{
			Name: Backoff, Default: defaults[Backoff], Allowed: "0, or 1ms to " + formatDuration(queue.MaxBackoff), Unit: "duration",
			Meaning: "the delay after a record's first failed attempt, plus up to a fifth as jitter; it doubles with each attempt; 0 leaves the delay to the worker",
		},
		{
			Name: MaxBackoff, Default: defaults[MaxBackoff], Allowed: "0, or from backoff to " + catalog.FormatDuration(queue.MaxBackoffCap), Unit: "duration",
			Meaning: "the longest delay before a retry, unless a handler names one; with 0, backoff grows to " + formatDuration(queue.MaxBackoff),
		},
		{
			Name: MaxRate, Default: defaults[MaxRate], Allowed: "0, or a number per period of up to " + formatDuration(queue.MaxRatePeriod) + ", such as 100/s or 5/10m",
			Meaning: "the most deliveries in any such period, to all workers together; 0 sets no limit",
		},
		{
			Name: MaxConcurrency, Default: defaults[MaxConcurrency], Allowed: "0, or a number of records",
			Meaning: "the most records that are leased at one time, to all workers together; 0 sets no limit",
		},
	}
}
