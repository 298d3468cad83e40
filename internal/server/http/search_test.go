package httpfront

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestTopicsAndValuesAreFoundByPart(t *testing.T) {
	s := open(t)
	for _, name := range []string{"shop.Orders.eu", "reorder", "mail"} {
		s.create(name, catalog.Log, nil)
	}
	for _, value := range []string{"to Ada", "to bob", "from ada"} {
		s.must("POST", "/v1/topics/mail/records", value)
	}
	for _, c := range []struct{ path, field, want string }{
		{"?search=ORDER", "name", "reorder shop.Orders.eu"},
		{"?search=order&from=reorder", "name", "shop.Orders.eu"},
		{"/mail/records?contains=ada", "value", "from ada"},
		{"/mail/records?contains=ada&ignore-case", "value", "from ada to Ada"},
		{"/mail/records?contains=bob&last=1", "scanned_records", "2"},
	} {
		if got := column(s.must("GET", "/v1/topics"+c.path, "").objects(t), c.field); got != c.want {
			t.Errorf("GET %s: %s is %q, want %q", c.path, c.field, got, c.want)
		}
	}
	s.expectProblem(400, "invalid_argument", "GET", "/v1/topics/mail/records?ignore-case", "")
	s.expectProblem(400, "invalid_argument", "GET", "/v1/topics/mail/records?contains=a", "", "Accept", "text/event-stream")
}

func TestPathSegmentsWithSlashes(t *testing.T) {
	s := open(t)
	s.create("flags", catalog.Cache, nil)
	s.must("PUT", "/v1/topics/-/keys/-?segment=default%2Fdefault%2Fflags&segment=config%2Fdark", "on")
	s.must("PUT", "/v1/topics/flags/keys/-", "dash")
	if got := column(s.must("GET", "/v1/topics/flags/keys", "").objects(t), "key"); got != "- config/dark" {
		t.Errorf("keys = %q", got)
	}
	for _, path := range []string{"/flags/keys?segment=a", "/-/keys/-?segment=flags", "/-/keys?segment="} {
		s.expectProblem(400, "invalid_argument", "GET", "/v1/topics"+path, "")
	}
	for path, code := range map[string]int{"/flags/keys/config/dark": 404, "/flags/keys/config/add": 405, "/default/default/flags": 404} {
		if problem := s.expectProblem(code, "invalid_argument", "PUT", "/v1/topics"+path, "on"); !strings.Contains(fmt.Sprint(problem["hint"]), "%2F") {
			t.Errorf("PUT %s: %v", path, problem)
		}
	}
}

// The console lists the settings of the reference, so a setting that it lacks would be invisible.
func TestSettingsReferenceMatchesTopicsAndQueues(t *testing.T) {
	s := open(t)
	const queue = "/v1/topics/log/queues/q"
	var reference settingsReference
	if raw, err := json.Marshal(s.must("GET", "/v1/settings", "").objects(t)[0]); err != nil || json.Unmarshal(raw, &reference) != nil {
		t.Fatalf("%s: %v", raw, err)
	}
	s.must("POST", queue+"/claim", "")
	for path, table := range map[string][]settingInfo{"/v1/topics/log": reference.Topic, queue: reference.Queue} {
		values := s.must("GET", path, "").objects(t)[0]["settings"].(map[string]any)
		for _, setting := range table {
			name := strings.ReplaceAll(setting.Name, "-", "_")
			if value, ok := values[name]; ok && value != setting.Default && path == queue {
				t.Errorf("a new queue has %s=%v, but the default is said to be %s", name, value, setting.Default)
			}
			if setting.Name != "key-index" {
				s.must("PATCH", path, fmt.Sprintf(`{"settings":{%q:%q}}`, name, setting.Default))
			}
			delete(values, name)
		}
		if len(values) > 0 {
			t.Errorf("%s has settings without a description: %v", path, values)
		}
	}
}
