package repolint

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/cli"
)

func TestSettingsPageListsAllSettings(t *testing.T) {
	var b strings.Builder
	b.WriteString("| YAML key | flag | environment variable | default | description |\n|---|---|---|---|---|\n")
	for _, s := range cli.BrokerSettings() {
		value := "`" + s.Default + "`"
		switch {
		case s.Name == "node":
			value = "the host name"
		case s.Default == "":
			value = ""
		}
		fmt.Fprintf(&b, "| `%s` | `--%[1]s` | `%s` | %s | %s |\n", s.Name, s.Variable, value, escapeCell(s.Description))
	}
	checkTable(t, "docs/reference/settings.md", "settings", b.String())
}

func TestExampleConfigListsAllSettings(t *testing.T) {
	const example = "packaging/quire.yaml"
	content := repository(t).files[example]
	for _, s := range cli.BrokerSettings() {
		if !regexp.MustCompile(`(?m)^(# )?` + s.Name + `: `).Match(content) {
			t.Errorf("%s: the setting %s is missing; add it, commented out if it is optional", example, s.Name)
		}
	}
}

// escapeCell escapes text for a cell of a Markdown table.
func escapeCell(text string) string { return strings.ReplaceAll(text, "|", `\|`) }
