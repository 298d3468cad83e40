package queuesettings

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/queue"
)

// parseRate parses COUNT/PERIOD. The period is a duration or only a unit, and one second if it is omitted.
func parseRate(text string) (rate queue.RateLimit, ok bool) {
	if text == "0" {
		return rate, true
	}
	count, period, hasPeriod := strings.Cut(text, "/")
	if !hasPeriod {
		period = "s"
	}
	if !strings.ContainsAny(period, "0123456789") {
		period = "1" + period
	}
	// A count of 0 with a period is rejected, because it could be meant to stop the queue.
	n, err := strconv.ParseUint(count, 10, 32)
	if err != nil || n == 0 {
		return rate, false
	}
	d, err := catalog.ParseDuration(period)
	return queue.RateLimit{Count: uint32(n), Period: d}, err == nil && d > 0 && d <= queue.MaxRatePeriod && d%time.Millisecond == 0
}

func formatRate(rate queue.RateLimit) string {
	if rate.Count == 0 {
		return "0"
	}
	period := formatDuration(rate.Period)
	if rate.Period == time.Second || rate.Period == time.Minute || rate.Period == time.Hour {
		period = period[1:]
	}
	return fmt.Sprintf("%d/%s", rate.Count, period)
}
