package health

import "time"

// siteProblems explains why the cluster is read-only, or is not ready after a promotion.
func (s *ClusterStatus) siteProblems() []*problem {
	summary := "the cluster has been read-only since " + s.site.Since.Time().UTC().Format(time.RFC3339)
	switch {
	case s.site.Promoted:
		return []*problem{{
			Kind: "standby_promoted", Critical: true, Summary: summary, Cause: "its standby has been promoted",
			Remedy: "move the clients to the promoted cluster. If the promotion was a mistake, stop that cluster for good and run " +
				"`quire cluster read-only off --force`",
		}}
	case s.site.Resuming:
		return []*problem{{
			Kind: "read_only", Critical: true, Summary: summary, Cause: "writes resume once a new recovery manifest supersedes the final one",
			Remedy: "if manifests cannot be written, make sure that no standby is promoted, and run `quire cluster read-only off --force`",
		}}
	case s.site.Mode.ReadOnly():
		return []*problem{{
			Kind: "read_only", Critical: true, Summary: summary, Cause: "an operator has run `quire cluster read-only on`",
			Remedy: "promote the standby, or run `quire cluster read-only off`",
		}}
	case s.site.AwaitsNodes && s.Cluster != "":
		return []*problem{{
			Kind: "awaiting_nodes", Summary: "the promoted cluster is not ready", Cause: "a majority of its join list has yet to join",
			Remedy: "start the other nodes with empty data directories",
		}}
	}
	return nil
}
