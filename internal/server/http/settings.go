package httpfront

import (
	"encoding/json"
	"fmt"

	"github.com/quirelog/quire/internal/server/api"
)

// settingValues are settings in a request body. The broker takes settings as text, so a JSON number or boolean is
// passed on as it was written.
type settingValues map[string]string

// UnmarshalJSON implements json.Unmarshaler.
func (s *settingValues) UnmarshalJSON(data []byte) error {
	var raw map[string]json.RawMessage
	if json.Unmarshal(data, &raw) != nil {
		return fmt.Errorf(`"settings" must be an object, got %.40s`, data)
	}
	*s = make(settingValues, len(raw))
	for name, value := range raw {
		text := string(value)
		switch value[0] {
		case '{', '[':
			return fmt.Errorf("setting %q must be a string, a number or a boolean, got %.40s", name, value)
		case '"', 'n':
			// Decode a JSON string. JSON null becomes the empty string.
			text = ""
			if err := json.Unmarshal(value, &text); err != nil {
				return err
			}
		}
		(*s)[name] = text
	}
	return nil
}

// settingChanges is the body of a request that changes settings.
type settingChanges struct {
	Settings settingValues `json:"settings"`
}

// settingsReference is the response that describes all settings.
type settingsReference struct {
	Topic []settingInfo `json:"topic"`
	Queue []settingInfo `json:"queue"`
}

type settingInfo struct {
	Name    string `json:"name"`
	Default string `json:"default"`
	Allowed string `json:"allowed"`
	Meaning string `json:"meaning"`
	Unit    string `json:"unit,omitempty"`
}

func (q *request) describeSettings() error {
	convert := func(table []api.SettingInfo) (all []settingInfo) {
		for _, s := range table {
			all = append(all, settingInfo{s.Name, s.Default, s.Allowed, s.Meaning, s.Unit})
		}
		return all
	}
	topic, queue := api.SettingsTables()
	return q.writeJSON(settingsReference{convert(topic), convert(queue)})
}
