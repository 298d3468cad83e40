package httpfront

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// The OpenAPI document matches the server: it lists every route, and every listed route responds.
func TestOpenAPIMatchesRoutes(t *testing.T) {
	s := open(t)
	var doc struct {
		OpenAPI string
		Paths   map[string]map[string]struct {
			OperationID string
			Parameters  []struct{ Name, In string }
			RequestBody *struct{ Content map[string]any }
			Responses   map[string]struct{ Content map[string]any }
		}
	}
	if err := json.Unmarshal([]byte(s.must("GET", "/v1/openapi.json", "").text), &doc); err != nil || doc.OpenAPI != "3.1.0" {
		t.Fatalf("%s: %v", doc.OpenAPI, err)
	}
	routes := table()
	ids := map[string]bool{}
	for path, operations := range doc.Paths {
		for method, op := range operations {
			if !slices.ContainsFunc(routes, func(r route) bool { return r.path == path && strings.EqualFold(r.method, method) }) {
				t.Errorf("%s %s is in the document and not in the table", method, path)
			}
			if ids[op.OperationID] {
				t.Errorf("two operations are named %s", op.OperationID)
			}
			ids[op.OperationID] = true
			if n := strings.Count(path, "{"); len(op.Parameters) < n || n > 0 && op.Parameters[n-1].In != "path" {
				t.Errorf("%s %s has the parameters %v", method, path, op.Parameters)
			}
			if len(op.Responses) != 2 {
				t.Errorf("%s %s has responses %v, want 2", method, path, op.Responses)
			}
		}
	}
	if len(ids) != len(routes) {
		t.Errorf("the document has %d operations, the table %d routes", len(ids), len(routes))
	}
	fill := strings.NewReplacer("{topic}", "log", "{key}", "k", "{queue}", "q", "{group}", "g", "{node}", "n", "{code}", "internal")
	for _, r := range routes {
		got := s.do(r.method, fill.Replace(r.path), "")
		if strings.Contains(got.text, "for the available routes") || got.StatusCode == 405 || got.StatusCode == 500 {
			t.Errorf("%s %s: %d %s", r.method, r.path, got.StatusCode, got.text)
		}
		// The route must accept every documented parameter.
		for _, p := range r.query {
			got := s.do(r.method, fill.Replace(r.path)+"?"+p.name+"=", "")
			if strings.Contains(got.text, "this route accepts") {
				t.Errorf("%s %s?%s: %s", r.method, r.path, p.name, got.text)
			}
		}
	}
}

func TestOpenAPIDeclaresSecuritySchemes(t *testing.T) {
	type requirements []map[string][]string
	var doc struct {
		Security   requirements
		Components struct {
			SecuritySchemes map[string]struct{ Type, Scheme, In, Name string }
		}
		Paths map[string]map[string]struct{ Security requirements }
	}
	if err := json.Unmarshal(document(table()), &doc); err != nil {
		t.Fatal(err)
	}
	schemes, records := doc.Components.SecuritySchemes, doc.Paths[topicPath+"/records"]
	if schemes["bearer"].Scheme != "bearer" || schemes["readToken"].Name != "access_token" {
		t.Errorf("schemes: %v", schemes)
	}
	for _, tt := range []struct {
		list   requirements
		scheme string
		want   bool
	}{{doc.Security, "bearer", true}, {doc.Security, "readToken", false}, {records["get"].Security, "readToken", true}, {records["post"].Security, "readToken", false}} {
		if slices.ContainsFunc(tt.list, func(r map[string][]string) bool { return r[tt.scheme] != nil }) != tt.want {
			t.Errorf("%v includes %s: want %v", tt.list, tt.scheme, tt.want)
		}
	}
}

func TestProblemTypeLinksToExplanation(t *testing.T) {
	s := open(t)
	p := s.expectProblem(404, "topic_not_found", "GET", "/v1/topics/nothing", "")
	if row := s.must("GET", p["type"].(string), "").objects(t)[0]; row["title"] != p["title"] || row["status"] != 404.0 {
		t.Errorf("%v is explained as %v", p, row)
	}
	s.expectProblem(404, "invalid_argument", "GET", "/v1/errors/nothing", "")
}
