package cli

import (
	"context"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/server/daemon"
)

func (a *app) configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "config",
		Short:   "Show a broker's settings, or generate the secrets of a new cluster",
		Example: "  quire config show --config /etc/quire/quire.yaml\n  quire config secrets ./quire-secrets",
		GroupID: groupBroker,
	}
	cmd.AddCommand(a.configShowCommand(), a.configSecretsCommand())
	return cmd
}

func (a *app) configShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show",
		Short: "Print the settings of serve and where each comes from",
		Long: "Print the settings that `quire serve` uses with the same flags, environment and\n" +
			"configuration file, and where each value comes from. The command does not contact a\n" +
			"broker, and never prints the contents of a secret's file.\n\n" +
			"It then checks the values and reads the files of secrets and certificates. The exit\n" +
			"status is 2 if a value is invalid or such a file is unusable. It does not resolve host\n" +
			"names or check that a port is free.",
		Example: "  quire config show --config /etc/quire/quire.yaml\n  quire config show --json",
		Args:    cobra.NoArgs,
	}
	addSettingFlags(cmd.Flags())
	cmd.RunE = a.run(func(context.Context, []string) error {
		settings, err := a.mergeSettings(cmd.Flags())
		if err != nil {
			return err
		}
		if err := a.printSettings(&settings); err != nil {
			return err
		}
		cfg, err := parseConfig(settings.Koanf)
		if err != nil {
			return err
		}
		if _, err := a.openBrokerBucket(&cfg); err != nil {
			return err
		}
		return hideSecretsInError(&settings, daemon.Check(cfg.daemonConfig()))
	})
	return cmd
}

// hideSecretsInError returns err with any setting value that may be a secret masked, in the same way as when
// the settings are printed.
func hideSecretsInError(m *mergedSettings, err error) error {
	for _, name := range m.Keys() {
		value := m.String(name)
		if safe := hideSecrets(name, value); err != nil && safe != value && strings.Contains(err.Error(), value) {
			err = usage("%s", strings.ReplaceAll(err.Error(), value, safe))
		}
	}
	return err
}

// settingOut is the JSON form of a setting. The keys are stable.
type settingOut struct {
	Name   string        `json:"name"`
	Value  string        `json:"value"`
	Source settingSource `json:"source"`
	// Origin names the flag, the environment variable or the configuration file that supplied the value.
	Origin string `json:"origin,omitempty"`
}

func (a *app) printSettings(m *mergedSettings) error {
	var rows [][]string
	for _, name := range m.Keys() {
		out := settingOut{Name: name, Value: hideSecrets(name, m.String(name)), Source: m.sources[name]}
		switch out.Source {
		case fromFile:
			out.Origin = m.file
		case fromEnvironment:
			out.Origin = settingVariable(name)
		case fromFlag:
			out.Origin = "--" + name
		}
		if !a.json {
			rows = append(rows, []string{name, strings.TrimSpace(string(out.Source) + " " + out.Origin), out.Value})
		} else if err := a.printJSON(out); err != nil {
			return err
		}
	}
	if a.json {
		return nil
	}
	return a.table("SETTING SOURCE VALUE", rows)
}

const hidden = "(hidden)"

var urlCredentials = regexp.MustCompile(`//[^/@]*@`)

// hideSecrets returns the value of a setting in a form that is safe to print. No setting is meant to hold a secret, but
// a URL may contain a password, and a secret is easily put where the path of its file belongs.
func hideSecrets(name, value string) string {
	if strings.HasSuffix(name, "-file") || name == "tls-key" {
		if _, err := os.Stat(value); err != nil && value != "" && !pathLike.MatchString(value) {
			return hidden
		}
	}
	// An AWS secret key may contain slashes, so urlCredentials would miss it.
	if acl.Redact(value) != value || (name == "bucket" || name == "bucket-endpoint") && strings.ContainsAny(value, "@?") {
		return hidden
	}
	return urlCredentials.ReplaceAllString(value, "//"+hidden+"@")
}

// pathLike matches a short file name, and a path that starts with a slash or a dot. It does not match PEM text or a
// random key in hexadecimal or padded base64.
var pathLike = regexp.MustCompile(`^([./][^\n=+]*|[^\n]{1,15})$`)
