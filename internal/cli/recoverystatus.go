package cli

import (
	"fmt"
	"time"

	"github.com/quirelog/quire/client"
)

// printRecoveryStatus prints a line about the recovery manifests, if the cluster writes them.
func (a *app) printRecoveryStatus(r *client.RecoveryStatus) {
	if r == nil {
		return
	}
	line := "there is no complete manifest yet"
	if !r.Complete.IsZero() {
		line = fmt.Sprintf("the last complete manifest is %v old, as of %s", r.Age.Round(time.Second), r.Complete.UTC().Format(time.RFC3339))
	}
	switch {
	case r.Superseded:
		line += "; this cluster is SUPERSEDED and writes no more"
	case r.Failures > 0:
		line += "; manifests are FAILING"
	case r.StaleTopicCount > 0:
		line += "; the newest is PARTIAL, with " + plural(r.StaleTopicCount, "stale topic")
	}
	fmt.Fprintln(a.stdout, "recovery: "+line)
}
