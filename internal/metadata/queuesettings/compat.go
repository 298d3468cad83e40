package queuesettings

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/state/queue"
)

// CheckSupported returns an error if some node of a cluster at the given level could not read these settings.
func CheckSupported(s queue.Settings, level feature.Level) error {
	if s.BackoffCap == 0 {
		return nil
	}
	return level.Require(feature.RetryDelays, "setting "+MaxBackoff)
}
