package cli

import (
	"context"
	"log/slog"
	"strings"
)

// reloader applies the settings that can change while the broker runs.
type reloader struct {
	// started holds the settings with which the broker started. The function merge reads the current settings
	// from all sources.
	started mergedSettings
	merge   func() (mergedSettings, error)

	log   *slog.Logger
	level *slog.LevelVar
	// certificates is a channel, with a capacity of one, that asks the daemon to read the certificate files
	// again.
	certificates chan struct{}
}

// reload applies the new log level, asks the daemon to reload the certificate files, and logs which other
// settings have changed. An invalid configuration changes no setting.
func (r *reloader) reload() {
	select {
	case r.certificates <- struct{}{}:
	default: // a reload is already pending
	}
	next, err := r.merge()
	var level slog.Level
	if err == nil {
		level, err = parseLogLevel(next.String("log-level"))
	}
	if err != nil {
		r.log.Error("SIGHUP: cannot reload the configuration; keeping the current settings", "err", err)
		return
	}
	r.level.Set(level)
	var changed []string
	for _, s := range serveSettings() {
		if s.name != "log-level" && next.String(s.name) != r.started.String(s.name) {
			changed = append(changed, s.name)
		}
	}
	// The operator is waiting for these lines, so they are logged at a level that is not filtered out.
	ctx := context.Background()
	r.log.Log(ctx, max(level, slog.LevelInfo), "SIGHUP: reloaded the configuration", "log_level", strings.ToLower(level.String()))
	if len(changed) > 0 {
		r.log.Log(ctx, max(level, slog.LevelWarn), "SIGHUP: changed settings need a restart", "settings", strings.Join(changed, ","))
	}
}
