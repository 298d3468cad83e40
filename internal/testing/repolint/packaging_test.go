package repolint

import (
	"slices"
	"strings"
	"testing"
)

// TestSystemdUnitMatchesPackageAndBroker checks the lines of the unit that depend on other files. No test runs the
// broker under systemd, so nothing else would notice a mismatch.
func TestSystemdUnitMatchesPackageAndBroker(t *testing.T) {
	files := repository(t).files
	unit := map[string]string{}
	for line := range strings.Lines(string(files["packaging/quire.service"])) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			unit[key] = value
		}
	}
	for _, c := range []struct{ key, want, file, text string }{
		{"ExecStart", "/usr/bin/quire", ".goreleaser.yaml", "bindir: /usr/bin\n"},
		{"ExecStart", "/etc/quire/quire.yaml", ".goreleaser.yaml", "dst: /etc/quire/quire.yaml\n"},
		{"ExecReload", "-HUP", "internal/cli/signals.go", "syscall.SIGHUP"},
		{"User", "quire", "packaging/linux/postinstall.sh", "useradd --system"},
		{"StateDirectory", "quire", "packaging/quire.yaml", "\ndata: /var/lib/quire\n"},
		{"RestrictAddressFamilies", "AF_NETLINK", "internal/server/daemon/addresses.go", "net.InterfaceAddrs"},
	} {
		if !slices.Contains(strings.Fields(unit[c.key]), c.want) {
			t.Errorf("quire.service: %s=%s lacks %s, which %s requires", c.key, unit[c.key], c.want, c.file)
		}
		if !strings.Contains(string(files[c.file]), c.text) {
			t.Errorf("%s lacks %q, which %s in quire.service relies on", c.file, c.text, c.key)
		}
	}
}
