package repolint

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quirelog/quire/internal/cli"
)

func TestChartSchemaListsAllSettings(t *testing.T) {
	const path = "packaging/chart/values.schema.json"
	var schema struct {
		Properties struct {
			Settings struct{ PropertyNames struct{ Enum []string } }
		}
	}
	if err := json.Unmarshal(repository(t).files[path], &schema); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	var want []string
	for _, s := range cli.BrokerSettings() {
		want = append(want, s.Name)
	}
	if diff := cmp.Diff(want, schema.Properties.Settings.PropertyNames.Enum); diff != "" {
		t.Errorf("%s: the keys of settings differ from those of quire serve (-want +got):\n%s", path, diff)
	}
}
