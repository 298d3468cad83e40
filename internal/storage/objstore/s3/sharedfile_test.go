package s3

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// These tests only resolve the endpoint, and send no request.
func TestEndpointFollowsPrecedenceOfAWS(t *testing.T) {
	const (
		profile  = "[default]\nendpoint_url = general\nservices = own\n"
		services = "[services own]\ndynamodb =\n  endpoint_url = before\ns3 =\n  endpoint_url = wanted\nsqs =\n  endpoint_url = after\n"
	)
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(profile + services)
	for name, c := range map[string]struct {
		file, variable, want, wantErr string
	}{
		"services":              {file: profile + services, want: "wanted"},
		"services first":        {file: services + profile, want: "wanted"},
		"services without S3":   {file: profile + "[services own]\nsqs =\n  endpoint_url = other\n", want: "general"},
		"services not named":    {file: "[default]\nendpoint_url = general\n" + services, want: "general"},
		"variable for S3":       {file: profile + services, variable: "AWS_ENDPOINT_URL_S3=variable", want: "variable"},
		"general variable":      {file: profile, variable: "AWS_ENDPOINT_URL=variable", want: "variable"},
		"ignored by variable":   {file: profile + services, variable: "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=True"},
		"ignored by profile":    {file: profile + "ignore_configured_endpoint_urls = true\n" + services, variable: "AWS_ENDPOINT_URL=variable"},
		"nested in profile":     {file: "[default]\nendpoint_url = general\ns3 =\n  endpoint_url = nested\n", want: "general"},
		"other service only":    {file: "[default]\nsts =\n\n  # comment\n  endpoint_url = other\n"},
		"form of the plugin":    {file: "[default]\ns3 =\n  endpoint_url = nested\n", want: "nested"},
		"after nested settings": {file: "[default]\n  s3 =\n    addressing_style = path\n  endpoint_url = general\n", want: "general"},
		"profile default":       {file: "[profile default]\nendpoint_url = wanted\n[default]\nendpoint_url = general\n", want: "wanted"},
		"named profile":         {file: profile + "[ profile  \"my work\" ]\nservices = own\n" + services, variable: "AWS_PROFILE=my work", want: "wanted"},
		"comments, tabs and CRLF": {
			file: "[default] ; mine\r\nServices=own # ours\r\n[services own]\r\nS3 = # store\r\n#\tendpoint_url = old\r\n\tendpoint_url = \"wanted\" ; new",
			want: "wanted",
		},
		"UTF-16":          {file: utf16, want: "wanted"},
		"missing section": {file: profile, wantErr: "no section [services own]"},
		"not indented":    {file: profile + "[services own]\ns3 =\nendpoint_url = wanted\n", wantErr: "indented line"},
	} {
		path := filepath.Join(t.TempDir(), "config")
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		variable, value, _ := strings.Cut(c.variable, "=")
		cfg := Config{Getenv: func(name string) string { return map[string]string{variable: value}[name] }}
		shared, err := readSharedConfig(path, cfg.profile())
		if err != nil {
			t.Fatal(err)
		}
		got, err := shared.endpoint(cfg.Getenv)
		if got != c.want || (err != nil) != (c.wantErr != "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: got %q, %v; want %q, %q", name, got, err, c.want, c.wantErr)
		}
	}
}
