package cli

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/status"
)

func (a *app) clusterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "cluster",
		Short:   "Inspect and manage a cluster, or run one locally",
		Example: "  quire cluster dev --nodes 3 --data ./quire-cluster\n  quire cluster status",
		GroupID: groupBroker,
	}
	cmd.AddCommand(a.clusterDevCommand(), a.clusterStatusCommand(), a.clusterNodesCommand(), a.clusterClientsCommand(),
		a.clusterDrainCommand(), a.clusterRemoveCommand(), a.clusterRebalanceCommand(), a.clusterRecoverCommand(), a.clusterVnodesCommand(),
		a.clusterReadOnlyCommand(),
		a.clusterEraseCommand(), a.clusterSecretCommand(), a.clusterCACommand())
	return cmd
}

func (a *app) clusterDevCommand() *cobra.Command {
	var cfg devcluster.Config
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local development cluster",
		Long: "Run a cluster on this machine until SIGTERM or an interrupt. Each node is a separate\n" +
			"process, with its data and log file in the cluster directory. The nodes start and stop\n" +
			"together and keep their ports across restarts. Kill one to try out failover.",
		Example: "  quire cluster dev --nodes 3 --data ./quire-cluster\n" +
			"  quire cluster dev --listen-from 14600 --json",
		Args: cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error { return a.clusterDev(ctx, cfg) }),
	}
	flags := cmd.Flags()
	flags.IntVar(&cfg.Nodes, "nodes", 0, fmt.Sprintf("number of nodes (default: as in the existing directory, otherwise %d)", devcluster.DefaultNodes))
	flags.StringVar(&cfg.Dir, "data", "./quire-cluster", "cluster directory; created if it does not exist")
	flags.IntVar(&cfg.Port, "listen-from", 0,
		fmt.Sprintf("native port of the first node; other ports follow it (default: as in the existing directory, "+
			"otherwise %d)", devcluster.DefaultPort))
	return cmd
}

// clusterDev runs a local cluster and prints its addresses.
func (a *app) clusterDev(ctx context.Context, cfg devcluster.Config) error {
	program, err := os.Executable()
	if err != nil {
		return status.New(status.Internal, "locate the quire executable to start a broker: %w", err)
	}
	cfg.Program, cfg.Env = []string{program, "serve"}, withoutSettings(a.environ)
	cfg.Ready = a.printNode
	cfg.Lost = func(n devcluster.Node, err error) {
		fmt.Fprintf(a.stderr, "quire: node %s exited (%v); its log is %s\n", n.Name, err, n.Log)
	}
	ready := false
	cfg.All = func(nodes []devcluster.Node) error {
		ready = true
		return a.printAddresses(nodes)
	}
	err = devcluster.Run(ctx, cfg)
	switch {
	case status.CodeOf(err) != status.Unavailable:
	case ready:
		err = withHint(err, "check the node logs for the cause; run the same command to restart the nodes")
	default:
		err = withHint(err,
			"stop the process that uses the ports or the directory, or choose others with --data and --listen-from")
	}
	return err
}

// printAddresses prints the --addr flag that clients use to reach the cluster.
func (a *app) printAddresses(nodes []devcluster.Node) error {
	if a.json {
		return nil // printNode has already printed each address
	}
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.Listen)
	}
	_, err := fmt.Fprintln(a.stdout, "--addr "+strings.Join(addrs, ","))
	return err
}

// nodeOut is the JSON form of a node of a local cluster. The keys are stable.
type nodeOut struct {
	Node   string `json:"node"`
	Listen string `json:"listen"`
	HTTP   string `json:"http"`
	PID    int    `json:"pid"`
}

func (a *app) printNode(n devcluster.Node) error {
	if a.json {
		return a.printJSON(nodeOut{n.Name, n.Listen, n.HTTP, n.PID})
	}
	_, err := fmt.Fprintf(a.stdout, "%s listen=%s http=%s pid=%d log=%s\n", n.Name, n.Listen, n.HTTP, n.PID, n.Log)
	return err
}
