package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/status"
)

func (a *app) clusterVnodesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "vnodes",
		Short: "List and split the shards of the catalog",
		Long: "The catalog is sharded by topic name. Each shard, called a vnode, is a Raft group with\n" +
			"its own leader. A vnode is split automatically when it reaches 25,000 topics or a\n" +
			"snapshot of 64 MiB. Vnodes are never merged.",
		Example: "  quire cluster vnodes list",
	}
	cmd.AddCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the vnodes with their topics, leaders and voters",
		Example: "  quire cluster vnodes list --json",
		Args:    cobra.NoArgs,
		RunE:    a.run(func(ctx context.Context, _ []string) error { return a.health(ctx, a.printVnodes) }),
	}, a.splitVnodeCommand(), a.growVnodesCommand())
	return cmd
}

func (a *app) splitVnodeCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "split VNODE",
		Short:   "Split a vnode, moving half of its topics to a new one",
		Example: "  quire cluster vnodes split 0",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(ctx context.Context, args []string) error {
			number, err := strconv.Atoi(args[0])
			if err != nil {
				return status.New(status.UsageError, "invalid vnode number %q: see `quire cluster vnodes list`", args[0])
			}
			return a.addVnodes(ctx, (*client.Admin).SplitVnode, number)
		}),
	}
}

func (a *app) growVnodesCommand() *cobra.Command {
	var to int
	cmd := &cobra.Command{
		Use:   "grow --to N",
		Short: "Split the largest vnodes until there are N",
		Long: "Split the largest vnodes until there are N, at most 64. Producers and consumers keep\n" +
			"running. The command waits for the splits to finish. They continue if the command exits\n" +
			"or nodes restart.",
		Example: "  quire cluster vnodes grow --to 16",
		Args:    cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			if to == 0 {
				return status.New(status.UsageError, "--to is required: set it to the target number of vnodes")
			}
			return a.addVnodes(ctx, (*client.Admin).GrowVnodes, to)
		}),
	}
	cmd.Flags().IntVar(&to, "to", 0, "target number of vnodes")
	return cmd
}

// addVnodes runs the given request, which creates vnodes (catalog shards), and then prints all vnodes.
func (a *app) addVnodes(ctx context.Context, add func(*client.Admin, context.Context, int) error, n int) error {
	if err := a.runUntilInterrupt(ctx, func(ctx context.Context, c *client.Client) error { return add(c.Admin(), ctx, n) }); err != nil {
		return err
	}
	return a.health(ctx, a.printVnodes)
}

func (a *app) printVnodes(_ *client.ClusterStatus, s *view.Cluster) error {
	if len(s.Vnodes) == 0 {
		return status.New(status.NotSupported, "this broker does not support vnodes: upgrade it")
	}
	if a.json {
		return printLines(a, s.Vnodes)
	}
	var rows [][]string
	for _, v := range s.Vnodes {
		state := "ready"
		if !v.Led {
			state = "no leader"
		} else if v.Splitting {
			state = "splitting"
		}
		rows = append(rows, []string{
			strconv.Itoa(v.Number), fmt.Sprint("1/", v.Parts), strconv.Itoa(v.Topics), strconv.Itoa(v.Ranges), state,
			cmp.Or(v.Leader, "-"), cmp.Or(strings.Join(v.Voters, ","), "-"),
		})
	}
	return a.table("VNODE SHARE TOPICS RANGES STATE LEADER VOTERS", rows)
}
