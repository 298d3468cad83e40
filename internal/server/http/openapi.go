package httpfront

import (
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/status"
)

// mediaType describes a request or response body that is not a JSON object.
type mediaType struct{ contentType, what string }

var (
	anyValue = mediaType{"application/octet-stream", "The raw bytes of a value. Any other content type is also accepted and ignored."}
	lineOf   = mediaType{linesType, "One JSON object per line."}
	eventOf  = mediaType{"text/event-stream", "Server-sent events. The data of each event is a JSON object."}
)

// These types only provide OpenAPI schemas for responses that are encoded by hand.
type (
	appendResponse struct {
		Records    int      `json:"records"`
		AppendTime string   `json:"append_time,omitempty"`
		Repeated   bool     `json:"repeated,omitempty"`
		Version    string   `json:"version,omitempty"`
		ID         string   `json:"id,omitempty"`
		IDs        []string `json:"ids,omitempty"`
		// Duplicate is a boolean for one record, and a list of them for an upload.
		Duplicate any `json:"duplicate,omitempty"`
	}
	versionResponse struct {
		Version string `json:"version"`
	}
	cursorInfo struct {
		Type   string `json:"type"`
		Cursor string `json:"cursor"`
	}
)

type object = map[string]any

// serveOpenAPI responds with the OpenAPI document.
func (q *request) serveOpenAPI() error { return q.writeJSONBytes(document(q.s.routes)) }

// document generates the OpenAPI document from the route table.
func document(routes []route) []byte {
	paths := object{}
	for i := range routes {
		r := &routes[i]
		at, _ := paths[r.path].(object)
		if at == nil {
			at = object{}
			paths[r.path] = at
		}
		at[strings.ToLower(r.method)] = r.operation()
	}
	text, err := json.MarshalIndent(object{
		"openapi": "3.1.0",
		"info": object{
			"title": "Quire", "version": "1",
			"description": "Topics of another tenant and namespace are under /v1/tenants/{tenant}/namespaces/{namespace}/topics, with the same routes as under /v1/topics.",
		},
		"paths":      paths,
		"components": object{"schemas": object{"Problem": problemSchema()}, "securitySchemes": securitySchemes()},
		"security":   security("bearer", "basic"),
	}, "", " ")
	if err != nil {
		panic("http: invalid route table: " + err.Error())
	}
	return append(text, '\n')
}

func securitySchemes() object {
	return object{
		"bearer":    object{"type": "http", "scheme": "bearer", "description": "NAME.TOKEN as `quire access create` prints it, or a token of the identity provider."},
		"basic":     object{"type": "http", "scheme": "basic", "description": "The identity name as the user name and its token as the password."},
		"readToken": object{"type": "apiKey", "in": "query", "name": accessTokenParameter, "description": "A token from POST /v1/read-tokens."},
	}
}

// security lists schemes of which a request must use one. A broker without logins ignores them.
func security(schemes ...string) (alternatives []object) {
	for _, name := range schemes {
		alternatives = append(alternatives, object{name: []string{}})
	}
	return alternatives
}

// operation returns the route's OpenAPI operation object.
func (r *route) operation() object {
	code := r.status
	if code == 0 {
		if code = http.StatusOK; len(r.responseBodies) == 0 {
			code = http.StatusNoContent
		}
	}
	success := object{"description": "Done."}
	if len(r.responseBodies) > 0 {
		success["content"] = content(r.responseBodies)
	}
	if r.deduplicates() {
		success["headers"] = object{
			"Quire-Repeated":         stringField("true if the request was a duplicate."),
			"Quire-Duplicate-Window": stringField("The remaining deduplication window in seconds. Set only if a range had to drop message IDs early."),
		}
	}
	refused := object{"description": "An error, with its cause and a suggested remedy.", "content": object{
		"application/problem+json": object{"schema": object{"$ref": "#/components/schemas/Problem"}},
	}}
	op := object{
		"summary": r.summary + ".", "operationId": r.name(), "x-action": r.access, "parameters": r.parameters(),
		"responses": object{strconv.Itoa(code): success, "default": refused},
	}
	if r.takesReadToken() {
		op["security"] = security("bearer", "basic", "readToken")
	}
	if len(r.requestBodies) > 0 {
		op["requestBody"] = object{"content": content(r.requestBodies)}
	}
	return op
}

// name returns the route's unique operation ID, made of its method and path.
func (r *route) name() string {
	words := []string{strings.ToLower(r.method)}
	for _, p := range r.parts[1:] {
		words = append(words, strings.Trim(p, "{}"))
	}
	return strings.ReplaceAll(strings.Join(words, "_"), ".", "_")
}

func (r *route) parameters() []object {
	list := []object{}
	for _, p := range r.parts {
		if p[0] == '{' {
			list = append(list, object{"name": strings.Trim(p, "{}"), "in": "path", "required": true, "schema": object{"type": "string"}})
		}
	}
	for _, p := range r.query {
		schema := object{"type": "string"}
		if p.repeatable {
			schema = object{"type": "array", "items": schema}
		}
		list = append(list, object{"name": p.name, "in": "query", "description": p.description + ".", "schema": schema})
	}
	if r.path == commitPath {
		header := stringField("message ID that deduplicates the transaction.")
		header["name"], header["in"], header["required"] = "Idempotency-Key", "header", true
		list = append(list, header)
	}
	if r.deduplicates() {
		for _, p := range []param{
			{name: "Idempotency-Key", description: "message ID that deduplicates the write, or the whole upload"},
			{name: "Producer-Id", description: "name of an idempotent producer"},
			{name: "Producer-Seq", description: "sequence number of the write, or of the first line of an upload"},
			{name: "Producer-Epoch", description: "producer epoch; a higher epoch fences all lower ones"},
			{name: "If-Match", description: "write only if the key has one of these ETags; * matches any existing key"},
			{name: "If-None-Match", description: "write only if the key has none of these ETags; * requires that the key does not exist"},
		} {
			header := stringField(p.description + ".")
			header["name"], header["in"] = p.name, "header"
			list = append(list, header)
		}
	}
	return list
}

// deduplicates reports whether the route appends records or writes a key.
func (r *route) deduplicates() bool {
	return r.access == writes && (r.path == topicPath+"/records" || strings.HasPrefix(r.path, keysPath))
}

func stringField(description string) object {
	return object{"description": description, "schema": object{"type": "string"}}
}

// content returns the OpenAPI content map, keyed by content type, for the given bodies.
func content(bodies []any) object {
	out := object{}
	for _, b := range bodies {
		if m, ok := b.(mediaType); ok {
			out[m.contentType] = object{"schema": object{"type": "string", "description": m.what}}
		} else {
			out["application/json"] = object{"schema": schemaOf(reflect.TypeOf(b))}
		}
	}
	return out
}

// schemaOf returns the JSON Schema of a type as encoding/json encodes it.
func schemaOf(t reflect.Type) object {
	if t == reflect.TypeFor[settingValues]() {
		return object{"type": "object", "additionalProperties": object{"type": []string{"string", "number", "boolean"}}}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return schemaOf(t.Elem())
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float64:
		return object{"type": "number"}
	case reflect.Slice:
		return object{"type": "array", "items": schemaOf(t.Elem())}
	case reflect.Interface:
		return object{}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": schemaOf(t.Elem())}
	case reflect.Struct:
		properties, required := object{}, []string{}
		fields(t, properties, &required)
		return object{"type": "object", "properties": properties, "required": required}
	}
	return object{"type": "integer"}
}

func fields(t reflect.Type, properties object, required *[]string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && name == "" {
			fields(f.Type, properties, required)
			continue
		}
		properties[name] = schemaOf(f.Type)
		if options == "" {
			*required = append(*required, name)
		}
	}
}

func problemSchema() object {
	var codes []string
	for _, row := range status.Table() {
		codes = append(codes, string(row.Code))
	}
	slices.Sort(codes)
	text := object{"type": "string"}
	return object{
		"type": "object", "required": []string{"type", "title", "status", "code", "detail", "hint", "outcome", "again"},
		"properties": object{
			"type": text, "title": text, "detail": text, "hint": text, "status": object{"type": "integer"},
			"code":    object{"type": "string", "enum": codes},
			"reason":  object{"type": "string", "description": "For some errors: a stable cause that is more precise than the code."},
			"outcome": object{"type": "string", "enum": []string{"none", "unknown"}, "description": "Whether a write may have been applied."},
			"again":   object{"type": "boolean", "description": "Whether the same request may succeed later."},
			"line":    object{"type": "integer", "description": "For an upload: the number of the rejected line."},
			"records": object{"type": "integer", "description": "For an upload: the number of records that were stored despite the error."},
			"ids":     object{"type": "array", "items": object{"type": "string"}, "description": "For an upload with ids=true: the IDs of those records."},
		},
	}
}
