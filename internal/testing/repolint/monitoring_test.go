package repolint

import (
	"bytes"
	"encoding/json"
	"image"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// TestMetricsPageListsAllMetrics checks the metric names in these files.
const (
	alertsFile    = "packaging/alerts.yaml"
	dashboardFile = "packaging/dashboard.json"
	runbookFile   = "docs/operate/alerts.md"
)

// runbookSection matches the heading of an alert's section, and the severity at the start of its text.
var runbookSection = regexp.MustCompile(`(?m)^### (Quire\w+)\n\n\*\*(\w+)\.\*\* \S`)

func TestEveryAlertHasSeverityAndRunbookSection(t *testing.T) {
	var file struct {
		Groups []struct {
			Name  string
			Rules []struct {
				Alert, Expr, For    string
				Labels, Annotations map[string]string
			}
		}
	}
	decoder := yaml.NewDecoder(bytes.NewReader(repository(t).files[alertsFile]))
	decoder.KnownFields(true)
	if err := decoder.Decode(&file); err != nil || len(file.Groups) == 0 {
		t.Fatalf("%s has %d groups: %v", alertsFile, len(file.Groups), err)
	}
	documented := map[string]string{}
	for _, m := range runbookSection.FindAllStringSubmatch(string(repository(t).files[runbookFile]), -1) {
		documented[m[1]] = strings.ToLower(m[2])
	}
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			severity := r.Labels["severity"]
			if !slices.Contains([]string{"critical", "warning", "info"}, severity) {
				t.Errorf("%s: severity must be critical, warning or info, got %q", r.Alert, severity)
			}
			if documented[r.Alert] != severity {
				t.Errorf("%s needs one section %q that starts with the severity %s", runbookFile, "### "+r.Alert, severity)
			}
			delete(documented, r.Alert)
			if want := "/" + runbookFile + "#" + strings.ToLower(r.Alert); !strings.HasSuffix(r.Annotations["runbook_url"], want) {
				t.Errorf("%s: runbook_url must end in %s, got %q", r.Alert, want, r.Annotations["runbook_url"])
			}
			if r.Annotations["summary"] == "" {
				t.Errorf("%s has no summary", r.Alert)
			}
		}
	}
	for name := range documented {
		t.Errorf("%s describes %s, which is not in %s", runbookFile, name, alertsFile)
	}
}

// dashboardPanel has the fields of a Grafana panel that the test checks.
type dashboardPanel struct {
	ID                       int
	Type, Title, Description string
	GridPos                  struct{ X, Y, W, H int }
	Datasource               struct{ UID string }
	FieldConfig              struct{ Defaults struct{ Unit string } }
	Targets                  []struct{ Expr string }
}

func (p *dashboardPanel) area() image.Rectangle {
	g := p.GridPos
	return image.Rect(g.X, g.Y, g.X+g.W, g.Y+g.H)
}

func TestDashboardPanelsAreCompleteAndDoNotOverlap(t *testing.T) {
	const gridColumns = 24
	var dashboard struct{ Panels []dashboardPanel }
	if err := json.Unmarshal(repository(t).files[dashboardFile], &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("%s has %d panels: %v", dashboardFile, len(dashboard.Panels), err)
	}
	selector := regexp.MustCompile(`\b(?:quire|process)_\w+(\{job="\$job")?`)
	for i, p := range dashboard.Panels {
		if p.area().Empty() || p.area().Max.X > gridColumns {
			t.Errorf("panel %q is outside the grid: %v", p.Title, p.area())
		}
		for _, other := range dashboard.Panels[:i] {
			if p.ID == other.ID || p.area().Overlaps(other.area()) {
				t.Errorf("panels %q and %q overlap or have the same ID", other.Title, p.Title)
			}
		}
		if p.Type == "row" {
			continue
		}
		if p.Description == "" || p.FieldConfig.Defaults.Unit == "" || len(p.Targets) == 0 || p.Datasource.UID != "${datasource}" {
			t.Errorf("panel %q needs a description, a unit, a query and the data source ${datasource}", p.Title)
		}
		for _, target := range p.Targets {
			for _, m := range selector.FindAllStringSubmatch(target.Expr, -1) {
				if m[1] == "" {
					t.Errorf(`panel %q: %s must select job="$job", or it mixes clusters`, p.Title, m[0])
				}
			}
		}
	}
}
