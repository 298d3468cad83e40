package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// maxStatusRows is the number of unhealthy topics that `cluster status` lists as text, so that its warnings stay in view.
const maxStatusRows = 20

func (a *app) clusterNodesCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "nodes",
		Short:   "List the nodes of the cluster, sorted by name",
		Long:    "List the nodes of the cluster, sorted by name. The list is empty for a standalone broker.",
		Example: "  quire cluster nodes --json",
		Args:    cobra.NoArgs,
		RunE:    a.run(func(ctx context.Context, _ []string) error { return a.health(ctx, a.printMembers) }),
	}
}

func (a *app) clusterStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the health of nodes, the control plane and replicas",
		Long: "Show the health of the cluster: dead nodes, the leader and voters of the control plane,\n" +
			"and topics with blocked or under-replicated ranges. Missing replicas are restored\n" +
			"automatically as long as a live node has the data. The replicas of a node that is down\n" +
			"are restored only when it returns, is replaced or is removed.\n\n" +
			"The exit status is 5 if a range is blocked or the control plane has lost its majority.\n" +
			"It is 0 if the cluster is available, even if it is under-replicated.",
		Example: "  quire cluster status\n  quire cluster status --json",
		Args:    cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			var outage error
			err := a.health(ctx, func(s *client.ClusterStatus, v *view.Cluster) error {
				outage = outageOf(v)
				return a.printStatus(s, v)
			})
			return cmp.Or(err, outage)
		}),
	}
}

// outageOf returns an error if part of the cluster accepts no writes. A leader election in progress is not an
// outage if a majority of the voters is alive.
func outageOf(s *view.Cluster) error {
	const hint = "start the missing nodes, or free space on full disks"
	if s.Cluster != "" && len(s.Nodes) == 0 {
		return withHint(status.New(status.Unavailable, "this node has not joined a cluster yet"), "check the node's log to see what it is waiting for")
	}
	if len(s.Unhealthy) > 0 && s.Unhealthy[0].BlockedRanges > 0 { // sorted worst first
		return withHint(status.New(status.Unavailable, "topic %s has blocked ranges", s.Unhealthy[0].Topic), hint)
	}
	if out := s.Summary(); s.Cluster != "" && !s.Led && out.Voters <= out.VotersWanted/2 {
		return withHint(status.New(status.Unavailable, "the control plane has no leader and no majority of live voters"), hint)
	}
	return nil
}

func (a *app) clusterRemoveCommand() *cobra.Command {
	var acceptLoss bool
	var yes *bool
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a drained or permanently dead node",
		Long: "Remove a drained node, or a dead node that will not return or be replaced. Its replicas\n" +
			"are recreated on the remaining nodes. The command fails if the node holds the only\n" +
			"replica of any data. To replace a dead node instead, start a new one with the same name.",
		Example: "  quire cluster remove n3",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(ctx context.Context, args []string) error {
			loss := "It can never rejoin with its data directory."
			if acceptLoss {
				loss = "Records that only this node holds are LOST, including acknowledged ones."
			}
			if err := a.confirm(ctx, *yes, "This removes node %s from the cluster. %s", args[0], loss); err != nil {
				return err
			}
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				remove := c.Admin().RemoveNode
				if acceptLoss {
					remove = c.Admin().ForceRemoveNode
				}
				if err := remove(ctx, args[0]); err != nil {
					return err
				}
				a.warnAfterRemoval(ctx, c, args[0])
				if a.json {
					return a.printJSON(map[string]string{"removed": args[0]})
				}
				_, err := fmt.Fprintf(a.stdout,
					"removed %s: `quire cluster status` shows when all topics are fully replicated\n", args[0])
				return err
			})
		}),
	}
	yes = yesFlag(cmd)
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false,
		"remove a dead node even if it holds the only replica; that data is LOST, including acknowledged records")
	return cmd
}

// removalStatusTimeout limits the status request after a removal, because the broker that the client is connected to may
// be the removed one.
const removalStatusTimeout = 2 * time.Second

// warnAfterRemoval prints a warning if too few nodes remain. The removal has succeeded, so errors are ignored.
func (a *app) warnAfterRemoval(ctx context.Context, c *client.Client, removed string) {
	ctx, cancel := context.WithTimeout(ctx, removalStatusTimeout)
	defer cancel()
	if s, err := c.Admin().ClusterStatus(ctx); err == nil {
		a.warnIfTooFewNodes(&s, removed, "add a node")
	}
}

// health passes the status of the cluster to show, both as the client returns it and as its view.
func (a *app) health(ctx context.Context, show func(*client.ClusterStatus, *view.Cluster) error) error {
	return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		ctx, response := wire.Capture[*quirev1.ClusterStatusResponse](ctx)
		s, err := c.Admin().ClusterStatus(ctx)
		if err != nil {
			return err
		}
		return show(&s, new(view.ClusterOf(response.Last())))
	})
}

func (a *app) printMembers(s *client.ClusterStatus, v *view.Cluster) error {
	if a.json {
		for i := range v.Nodes {
			v.Nodes[i] = v.Nodes[i].ForCLI()
		}
		return printLines(a, v.Nodes)
	}
	var rows [][]string
	for _, n := range s.Nodes {
		state := "alive"
		if n.Draining {
			state = "draining"
		}
		if isDrained(&n) {
			state = "drained"
		}
		if n.DiskFull {
			state = "disk full"
		}
		if !n.Alive {
			state = "dead"
		}
		if n.Fault != "" {
			state = printable(strings.ReplaceAll(n.Fault, "_", " "))
		}
		var attrs []string
		for _, name := range slices.Sorted(maps.Keys(n.Attributes)) {
			attrs = append(attrs, name+"="+n.Attributes[name])
		}
		rows = append(rows, []string{n.Name, state, n.Role, n.Listen, n.HTTP, n.Peer, strings.Join(attrs, ","), fmt.Sprint(n.Leads)})
	}
	if s.Cluster == "" {
		fmt.Fprintln(a.stderr, "quire: this broker is standalone")
	}
	return a.table("NODE STATE ROLE LISTEN HTTP PEER ATTRIBUTES LEADS", rows)
}

func (a *app) printStatus(s *client.ClusterStatus, v *view.Cluster) error {
	if a.json {
		return printLines(a, v.StatusLines())
	}
	return cmp.Or(a.printHealth(s, v.Summary()), a.printProblems(s))
}

// printHealth prints the cluster status as human-readable text.
func (a *app) printHealth(s *client.ClusterStatus, out view.ClusterSummary) error {
	if len(s.Exposed) > 0 {
		fmt.Fprintf(a.stdout, "INSECURE: anyone who can reach %s over the network has full access\n", strings.Join(s.Exposed, ", "))
	}
	for _, warning := range s.Warnings {
		fmt.Fprintln(a.stdout, "WARNING: "+printable(warning))
	}
	a.printBucketStatus(s.Bucket)
	if s.Cluster == "" {
		_, err := fmt.Fprintln(a.stdout, "this broker is standalone: "+a.either("each topic has one replica",
			fmt.Sprintf("%d topics, internal ones included, each with one replica", s.Topics)))
		return err
	}
	fmt.Fprintf(a.stdout, "nodes: %d of %d %s%s\n", out.Nodes-len(out.Dead), out.Nodes, a.either("alive", "are alive"), prefixedList("; missing: ", out.Dead))
	voters := fmt.Sprintf("%d of %s %s", out.Voters, plural(out.VotersWanted, "voter"), a.either("alive", "are alive"))
	if s.Led {
		fmt.Fprintf(a.stdout, "control plane: %s leads, %s%s\n", out.Leader, voters, unfilledVoters(s))
	} else {
		fmt.Fprintf(a.stdout, "control plane: no leader, %s; topics cannot be created or changed without a majority\n", voters)
	}
	if s.Led && len(out.Leaderless) > 0 {
		fmt.Fprintf(a.stdout,
			"vnodes: %d of %d have no leader, so their topics cannot be changed; see `quire cluster vnodes list`\n",
			len(out.Leaderless), len(s.Vnodes))
	}
	if full := fullDisks(s); len(full) > 0 {
		fmt.Fprintf(a.stdout, "disks: full%s; free space, or lower retention, which deletes the oldest records\n", prefixedList(" on ", full))
	}
	a.printPlans(s)
	if s.UnhealthyTopics == 0 {
		_, err := fmt.Fprintln(a.stdout, "topics: "+a.healthyTopics(s.Topics))
		return err
	}
	blocked := ""
	if s.Unhealthy[0].Blocked > 0 { // sorted worst first
		blocked = "; BLOCKED ranges reject writes until more of their nodes are alive and have disk space"
	}
	verb := "are"
	if s.UnhealthyTopics == 1 {
		verb = "is"
	}
	fmt.Fprintf(a.stdout, "topics: %d of %d %s degraded%s\n\n", s.UnhealthyTopics, s.Topics, verb, blocked)
	var rows [][]string
	for _, h := range s.Unhealthy[:min(len(s.Unhealthy), maxStatusRows)] {
		zones := "any"
		if h.ZonesWanted > 0 {
			zones = fmt.Sprintf("%d of %d", h.Zones, h.ZonesWanted)
		}
		rows = append(rows, []string{
			h.Topic, fmt.Sprintf("%d of %d", h.Copies, h.CopiesWanted), zones,
			strconv.Itoa(h.Ranges), strconv.Itoa(h.Blocked), strconv.Itoa(h.UnderReplicated),
			fmt.Sprintf("%d of %d", h.UnderReplicatedSegments, h.Segments),
		})
	}
	err := a.table("TOPIC COPIES ZONES RANGES BLOCKED UNDER-REPLICATED OLD-SEGMENTS", rows)
	if err == nil && a.terminal {
		_, err = fmt.Fprintln(a.stdout, "\nUNDER-REPLICATED: ranges that lack copies. OLD-SEGMENTS: sealed segments that lack copies, of all sealed segments.")
	}
	if more := s.UnhealthyTopics - len(rows); err == nil && more > 0 {
		_, err = fmt.Fprintf(a.stdout, "and %d more; --json lists the worst %d\n", more, len(s.Unhealthy))
	}
	return err
}

// healthyTopics describes n topics that have all their replicas. It omits n, which includes internal topics and so differs
// from what `quire topic list` shows.
func (a *app) healthyTopics(n int) string {
	if n == 0 {
		return a.either("none yet", "all have their copies; there are none yet") // scripts wait for that phrase
	}
	return a.either("all are fully replicated", fmt.Sprintf("all %d, internal ones included, have their copies", n))
}

// unfilledVoters returns a note for the status line if fewer nodes vote than should, and otherwise "". Without it, the
// missing voters would appear to be dead.
func unfilledVoters(s *client.ClusterStatus) string {
	unfilled := s.VotersWanted
	for _, n := range s.Nodes {
		if isVoter(n) {
			unfilled--
		}
	}
	if unfilled <= 0 {
		return ""
	}
	return "; " + plural(unfilled, "node") + " must still be promoted to voter"
}

func isVoter(n client.Node) bool { return n.Role == "leader" || n.Role == "voter" }

// printBucketStatus prints a line about the bucket, if the cluster has one.
func (a *app) printBucketStatus(b *client.BucketStatus) {
	if b == nil {
		return
	}
	health := "is healthy"
	if !b.Healthy {
		health = "NEEDS ATTENTION"
	}
	fmt.Fprintf(a.stdout, "bucket: %s %s; tiered topics (%d) have %s in it, %s sealed on the nodes and %s waiting for upload\n",
		printable(cmp.Or(b.Location, "none")), health, b.Topics,
		sizeText(int64(b.BucketBytes)), sizeText(int64(b.LocalBytes)), sizeText(int64(b.BacklogBytes)))
	a.printRecoveryStatus(b.Recovery)
}

// printProblems prints the cause and the remedy of each problem, except for the warnings that printHealth has printed.
func (a *app) printProblems(s *client.ClusterStatus) error {
	var text strings.Builder
	for _, p := range s.Problems {
		if p.Kind != "exposed" && p.Kind != "warning" {
			text.WriteString("\n" + problemText(&p))
		}
	}
	_, err := io.WriteString(a.stdout, text.String())
	return err
}

// problemText formats a problem with its cause and remedy.
func problemText(p *client.Problem) string {
	return fmt.Sprintf("%s: %s\n  cause: %s\n  do: %s\n", view.Severity(p.Critical), printable(p.Summary), printable(p.Cause), printable(p.Remedy))
}

// fullDisks returns the names of the nodes whose disks are full.
func fullDisks(s *client.ClusterStatus) (names []string) {
	for _, n := range s.Nodes {
		if n.DiskFull {
			names = append(names, n.Name)
		}
	}
	return names
}

// prefixedList returns the given prefix followed by the comma-separated names, or "" if there are no names.
func prefixedList(lead string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	return lead + strings.Join(names, ", ")
}
