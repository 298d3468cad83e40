package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

func (a *app) clusterSecretCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "secret",
		Short: "Replace the cluster secret without downtime",
		Long: "Replace the secret with which the nodes authenticate each other:\n\n" +
			"  1. On every node, put the new secret into a file named like secret-file plus .next.\n" +
			"  2. Run `quire cluster secret retire`.\n" +
			"  3. On every node, move that file over secret-file.\n\n" +
			"Nodes read both files while they run. Clients are not affected.",
		Example: "  quire cluster secret status\n  quire cluster secret retire",
	}
	var opts client.RotateOptions
	retire := a.rotationCommand("secret retire", client.RetireSecret, &opts, a.printSecretState, "Make all nodes reject the old secret",
		"Make all nodes reject the old secret for good, and close the connections of anyone who has\n"+
			"only that one. It changes nothing unless every node has the same new secret.")
	retire.Flags().BoolVar(&opts.Force, "force", false, "ignore nodes that are down; they need the new secret before they start")
	cmd.AddCommand(retire, a.rotationCommand("secret status", 0, &opts, a.printSecretState, "Show the next step in replacing the secret",
		"Show the stage of the cluster secret (stable, distributing, ready or retired) and the next step."))
	return cmd
}

func (a *app) clusterCACommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Replace the certificate authority without downtime",
		Long: "Replace the cluster's certificate authority (CA):\n\n" +
			"  1. Run `quire cluster ca start`. Give the output of `quire access ca`, which now has\n" +
			"     both certificates, to the clients that use a CA file.\n" +
			"  2. Run `quire cluster ca switch`. Give all clients the new pin or the new output of\n" +
			"     `quire access ca`. Tokens stay valid.\n" +
			"  3. Run `quire cluster ca finish`.",
		Example: "  quire cluster ca start\n  quire cluster ca status",
	}
	var opts client.RotateOptions
	var keypairFile string
	start := a.rotationCommand("ca start", client.StartCA, &opts, a.printCAState, "Add a new CA beside the old one",
		"Add a new CA beside the old one. Clients notice nothing yet.")
	start.Flags().StringVar(&keypairFile, "keypair-file", "", "use this ca-keypair.pem from quire config secrets instead of generating a CA")
	start.Flags().BoolVar(&opts.Force, "force", false, "start although the old cluster secret is still accepted")
	start.PreRunE = a.run(func(context.Context, []string) error {
		if !start.Flags().Changed("keypair-file") {
			return nil
		}
		keypair, err := readSecretFile("--keypair-file", keypairFile)
		if opts.KeyPair = []byte(keypair); err == nil && keypair == "" {
			return withHint(usage("--keypair-file %s is empty", keypairFile), secretsHint)
		}
		return err
	})
	finish := a.rotationCommand("ca finish", client.FinishCA, &opts, a.printCAState, "Withdraw the old CA",
		"Withdraw the old CA. The old pin and the old CA file stop working, read tokens from before\n"+
			"the switch end, and users of the console log in again. It changes nothing while a\n"+
			"connected client relies on the old CA. Run it with the new pin in your own URL.")
	undo := a.rotationCommand("ca undo", client.UndoCA, &opts, a.printCAState, "Take back the switch, or else the start",
		"Take back the last step. After a switch, the old CA becomes the default again. After a\n"+
			"start, the new CA is dropped, unless a connected client relies on it.")
	for _, dropping := range []*cobra.Command{finish, undo} {
		dropping.Flags().BoolVar(&opts.Force, "force", false, "disconnect the clients that rely on the dropped CA")
	}
	cmd.AddCommand(start, finish, undo,
		a.rotationCommand("ca switch", client.SwitchCA, &opts, a.printCAState, "Make the new CA the default",
			"Make the new CA sign certificates and read tokens, and put its pin into new URLs. Clients\n"+
				"with the old pin, or with both certificates in their CA file, keep working."),
		a.rotationCommand("ca status", 0, &opts, a.printCAState, "Show the pins and the next step in replacing the CA",
			"Show the stage of the CA (stable, started or switched), its pins and the next step."))
	return cmd
}

// rotationCommand returns the command `quire cluster PATH`, which performs a step unless that is 0, and prints the state.
func (a *app) rotationCommand(path string, step client.RotationStep, opts *client.RotateOptions, show func(client.Rotation) error, short, long string) *cobra.Command {
	_, name, _ := strings.Cut(path, " ")
	return &cobra.Command{
		Use: name, Short: short, Long: long, Example: "  quire cluster " + path, Args: cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				r, err := c.Admin().Rotate(ctx, step, *opts)
				if status.CodeOf(err) == status.ConditionFailed {
					return withHint(err, "nothing has changed; `quire cluster %s --help` lists the steps", strings.Fields(path)[0])
				} else if err != nil {
					return err
				}
				return show(r)
			})
		}),
	}
}

// rotationOut is the state of the secret or of the CA.
type rotationOut struct {
	Stage    string `json:"stage"`
	Pin      string `json:"pin,omitempty"`
	NextPin  string `json:"next_pin,omitempty"`
	NextStep string `json:"next_step,omitempty"`
}

func (a *app) printSecretState(r client.Rotation) error {
	if r.SecretStage == "" {
		return status.New(status.NotPermitted, "the monitor or admin role is required to see the state of the cluster secret")
	}
	return a.printRotation(rotationOut{Stage: r.SecretStage, NextStep: r.SecretAdvice})
}

func (a *app) printCAState(r client.Rotation) error {
	return a.printRotation(rotationOut{Stage: r.CAStage, Pin: r.Pin, NextPin: r.NextPin, NextStep: r.CAAdvice})
}

func (a *app) printRotation(out rotationOut) error {
	if a.json {
		return a.printJSON(out)
	}
	pin := "pin"
	if out.NextPin != "" {
		pin = "old pin"
	}
	var text []byte
	for _, line := range [][2]string{{"stage", out.Stage}, {pin, out.Pin}, {"new pin", out.NextPin}, {"next", out.NextStep}} {
		if line[1] != "" {
			text = fmt.Appendf(text, "%-8s %s\n", line[0], oneLine(line[1]))
		}
	}
	_, err := a.stdout.Write(text)
	return err
}
