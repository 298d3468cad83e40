package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// statusPollInterval is how often drain and rebalance poll the cluster for progress.
const statusPollInterval = time.Second

func (a *app) clusterDrainCommand() *cobra.Command {
	var cancel, noWait bool
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move leadership and replicas off a node before removing it",
		Long: "Move a node's leadership and replicas to other nodes, so that `quire cluster remove` can\n" +
			"remove it. The node keeps serving requests in the meantime.\n\n" +
			"The command waits for the drain to finish. The drain continues if the command exits or\n" +
			"nodes restart. --cancel stops it, but does not move data back.\n\n" +
			"If nodes that should hold the copies are down or full, the drain waits, and the command\n" +
			"reports on standard error which nodes it is waiting for. If fewer nodes remain than a topic\n" +
			"has replicas, the topic keeps one copy on each of them, and the command prints a warning.\n" +
			"The drain waits if they are not a majority of the topic's replicas.",
		Example: "  quire cluster drain n3\n  quire cluster drain n3 --cancel",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(ctx context.Context, args []string) error {
			return a.runUntilInterrupt(ctx, func(ctx context.Context, c *client.Client) error {
				if cancel {
					return a.printPlanState(c.Admin().CancelDrain(ctx, args[0]), "node", args[0], "stays")
				}
				if err := c.Admin().DrainNode(ctx, args[0]); err != nil || noWait {
					return a.printPlanState(err, "node", args[0], "is being drained; `quire cluster status` shows the progress")
				}
				return a.printPlanState(a.waitDrained(ctx, c, args[0]), "node", args[0], "is drained: `quire cluster remove "+args[0]+"` removes it")
			})
		}),
	}
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the drain")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return without waiting for the drain to finish")
	return cmd
}

func (a *app) clusterRebalanceCommand() *cobra.Command {
	var cancel, noWait bool
	cmd := &cobra.Command{
		Use:   "rebalance",
		Short: "Move existing segments to newly added nodes, and even out the leaders",
		Long: "Move sealed segments so that newly added nodes hold their share of the stored data. New\n" +
			"segments are placed on all nodes without a rebalance.\n\n" +
			"Leaders are spread without a rebalance too, but with some delay and tolerance. A rebalance\n" +
			"evens out their numbers at once.\n\n" +
			"The command waits for the rebalance to finish. The rebalance continues if the command\n" +
			"exits or nodes restart. --cancel stops it.",
		Example: "  quire cluster rebalance",
		Args:    cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			return a.runUntilInterrupt(ctx, func(ctx context.Context, c *client.Client) error {
				if cancel {
					return a.printPlanState(c.Admin().CancelRebalance(ctx), "segments", "", "stay where they are")
				}
				if err := c.Admin().Rebalance(ctx); err != nil || noWait {
					return a.printPlanState(err, "segments", "", "are being moved; `quire cluster status` shows the progress")
				}
				return a.printPlanState(a.waitRebalanced(ctx, c), "segments", "", "are where they belong")
			})
		}),
	}
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the rebalance; segments stay where they are")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return without waiting for the rebalance to finish")
	return cmd
}

// printPlanState prints the state of a drain or rebalance. If err is not nil, it returns err instead.
func (a *app) printPlanState(err error, what, name, state string) error {
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(map[string]string{"type": what, "name": name, "state": state})
	}
	if name != "" {
		name += " "
	}
	_, err = fmt.Fprintf(a.stdout, "%s %s%s\n", what, name, state)
	return err
}

// stallWatcher follows the problem that the cluster reports when a drain or a rebalance is stalled.
type stallWatcher struct {
	kind, node string
	// last is the problem at the latest poll, and polls is the number of polls for which it has not changed.
	last  client.Problem
	polls int
}

// observe returns the problem at the second consecutive poll that has it, and otherwise nil. This skips a stall that
// is transient or whose count is still changing.
func (w *stallWatcher) observe(problems []client.Problem) *client.Problem {
	var now client.Problem
	if at := slices.IndexFunc(problems, func(p client.Problem) bool { return p.Kind == w.kind && p.Node == w.node }); at >= 0 {
		now = problems[at]
	}
	if now != w.last {
		w.last, w.polls = now, 0
	}
	if w.polls++; w.polls != 2 || now.Kind == "" {
		return nil
	}
	return &now
}

// pollProgress polls the cluster status until check reports done. It shows a progress bar of the bytes to copy, and
// the reason if the plan stalls.
func (a *app) pollProgress(
	ctx context.Context, c *client.Client, name string, stall stallWatcher,
	check func(*client.ClusterStatus) (left int64, done bool, err error),
) error {
	var progress func(done, all uint64)
	meter, most := a.newByteMeter(name, &progress), int64(0)
	defer func() { meter.End() }()
	for {
		s, err := c.Admin().ClusterStatus(ctx)
		if err != nil {
			return err
		}
		left, done, err := check(&s)
		if err != nil || done {
			return err
		}
		if p := stall.observe(s.Problems); p != nil {
			meter.End() // the bar would overwrite the message
			fmt.Fprint(a.stderr, problemText(p))
			meter = a.newByteMeter(name, &progress)
		}
		most = max(most, left)
		progress(uint64(most-left), uint64(most))
		if tasks.Pause(ctx, statusPollInterval); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// waitDrained waits until the node leads no ranges and holds no replicas.
func (a *app) waitDrained(ctx context.Context, c *client.Client, name string) error {
	stall := stallWatcher{kind: "drain_stalled", node: name}
	remedy := "add a node, or run `quire cluster drain " + name + " --cancel`"
	var last *client.ClusterStatus
	warned := false
	err := a.pollProgress(ctx, c, "draining "+name, stall, func(s *client.ClusterStatus) (left int64, done bool, err error) {
		if last == nil { // warn at the start, because a drain that stalls gives up replicas too
			warned = a.warnIfTooFewNodes(s, name, remedy)
		}
		last = s
		at := slices.IndexFunc(s.Nodes, func(n client.Node) bool { return n.Name == name })
		if at < 0 {
			return 0, true, nil // the node has been removed
		}
		n := &s.Nodes[at]
		if !n.Draining {
			return 0, false, status.New(status.Canceled, "the drain of node %s was canceled by another client", name)
		}
		return n.CopyBytes, isDrained(n), nil
	})
	if err == nil && !warned { // the status lists a topic as degraded only once it has lost a replica
		a.warnIfTooFewNodes(last, name, remedy)
	}
	return err
}

// warnIfTooFewNodes prints a warning with the given remedy if the nodes that remain without the leaving one are fewer
// than a topic has replicas, or too few for the default number of replicas. Draining nodes do not count. It reports
// whether it printed one.
func (a *app) warnIfTooFewNodes(s *client.ClusterStatus, leaving, remedy string) bool {
	remaining := len(slices.DeleteFunc(slices.Clone(s.Nodes), func(n client.Node) bool { return n.Draining || n.Name == leaving }))
	var effect string
	if at := slices.IndexFunc(s.Unhealthy, func(h client.TopicHealth) bool { return h.CopiesWanted > remaining }); at >= 0 {
		effect = fmt.Sprintf("but topic %s needs %d for its copies", printable(s.Unhealthy[at].Topic), s.Unhealthy[at].CopiesWanted)
	} else if remaining <= 1 {
		effect = fmt.Sprintf("so topics with replicas=auto keep 1 replica instead of %d, and the loss of its disk loses their data",
			catalog.AutoReplicas)
	} else if remaining < catalog.AutoReplicas {
		effect = fmt.Sprintf("so topics with replicas=auto keep %d replicas instead of %d, and the loss of another node stops their writes",
			remaining, catalog.AutoReplicas)
	} else {
		return false
	}
	verb := "remain"
	if remaining == 1 {
		verb = "remains"
	}
	fmt.Fprintf(a.stderr, "WARNING: only %s %s, %s; %s\n", plural(remaining, "node"), verb, effect, remedy)
	return true
}

// isDrained reports whether the drain of a node has finished.
func isDrained(n *client.Node) bool { return n.Draining && n.Leads+n.Copies == 0 }

// waitRebalanced waits until the rebalance has finished and no live node has segments left to copy.
func (a *app) waitRebalanced(ctx context.Context, c *client.Client) error {
	stall := stallWatcher{kind: "rebalance_stalled"}
	return a.pollProgress(ctx, c, "copying", stall, func(s *client.ClusterStatus) (left int64, done bool, err error) {
		_, left = pendingCopies(s)
		return left, left == 0 && !s.Rebalancing, nil
	})
}

// pendingCopies returns the number and total size of the segments that live nodes still have to copy.
func pendingCopies(s *client.ClusterStatus) (segments int, bytes int64) {
	for _, n := range s.Nodes {
		if n.Alive {
			segments, bytes = segments+n.Missing, bytes+n.MissingBytes
		}
	}
	return segments, bytes
}

// printPlans prints the drains, rebalances and segment copies in progress, and the copies on nodes that are down.
func (a *app) printPlans(s *client.ClusterStatus) {
	for _, n := range s.Nodes {
		switch {
		case !n.Draining:
		case isDrained(&n):
			fmt.Fprintf(a.stdout, "node %s: drained; `quire cluster remove %s` removes it\n", n.Name, n.Name)
		default:
			fmt.Fprintf(a.stdout, "node %s: draining; still leads %s and holds %s with %s\n",
				n.Name, plural(n.Leads, "range"), plural(n.Copies, "segment"), sizeText(n.CopyBytes))
		}
	}
	if s.Rebalancing {
		fmt.Fprintln(a.stdout, "rebalance: in progress")
	}
	if segments, bytes := pendingCopies(s); segments > 0 {
		fmt.Fprintf(a.stdout, "copies: live nodes have yet to copy %s with %s\n", plural(segments, "segment"), sizeText(bytes))
	}
	for _, n := range s.Nodes {
		if !n.Alive && n.Fault == "" && n.Missing > 0 {
			fmt.Fprintf(a.stdout, "copies: %s is down with %s (%s); start it, or run `quire cluster remove %s` to re-create its copies elsewhere\n",
				n.Name, plural(n.Missing, "sealed segment"), sizeText(n.MissingBytes), n.Name)
		}
	}
}
