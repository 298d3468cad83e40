package kafka

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxRejectedBytes is the size up to which a rejected request is decoded, to name its topics in the response. Its shape is
// unknown, so this limit alone bounds the memory.
const maxRejectedBytes = 4 << 10

// readRejected reads a request that is not served, and answers it with err.
func readRejected(k *call, in *frameReader, req kmsg.Request, err error) error {
	if k.row.key == kmsg.ApiVersions && !k.row.supports(k.version) {
		// Every client can read version 0, and finds in it the version with which to try again.
		in.skip(in.left)
		k.last = false
		k.run = func() kmsg.Response {
			return &kmsg.ApiVersionsResponse{ErrorCode: kerr.UnsupportedVersion.Code, ApiKeys: k.srv.requests.versions()}
		}
		return in.err
	}
	if k.version < 0 || k.version > req.MaxVersion() {
		return protocolError(err.Error())
	}
	if in.left > maxRejectedBytes || req.ReadFrom(in.view(in.left)) != nil {
		in.skip(in.left)
		req = k.row.key.Request()
		req.SetVersion(k.version)
	}
	// The request may refer to the reader's buffer, so the response is built now.
	resp := k.reject(req, err)
	k.run = func() kmsg.Response { return resp }
	return in.err
}

// reject returns a response that reports err for the whole request and for each of its elements. If the response has
// no place for an error, reject returns nil and closes the connection, since the client would take it for success.
func (k *call) reject(req kmsg.Request, err error) kmsg.Response {
	fill := func(code int16, message *string) kmsg.Response {
		resp := req.ResponseKind()
		mirrorError(reflect.ValueOf(req).Elem(), reflect.ValueOf(resp).Elem(), code, message)
		return resp
	}
	code, message := k.describeError(err)
	resp := fill(code, message)
	// Many error fields exist only in some versions, so only the encoding shows whether the client will see one.
	if string(resp.AppendTo(nil)) == string(fill(0, message).AppendTo(nil)) {
		k.last = true
		return nil
	}
	return resp
}

// mirrorError sets the error fields of a structure of a response. It gives each of the structure's arrays an element for
// each element of the request's, with the same names and numbers. Kafka's messages are regular enough for this to serve
// all of them, including those that this server does not otherwise know.
func mirrorError(req, resp reflect.Value, code int16, message *string) {
	for field, to := range resp.Fields() {
		from := req.FieldByName(field.Name)
		switch {
		case field.Name == "ErrorCode":
			to.SetInt(int64(code))
		case field.Name == "ErrorMessage":
			to.Set(reflect.ValueOf(message))
		case isStructSlice(to):
			if !from.IsValid() && field.Name == "Results" {
				from = firstStructSlice(req)
			} else if field.Name == "Coordinators" {
				from = req.FieldByName("CoordinatorKeys")
			}
			mirrorElements(from, to, code, message)
		case from.IsValid() && from.Type() == to.Type() && to.Kind() != reflect.Slice && to.Kind() != reflect.Struct:
			to.Set(from)
		}
	}
}

func mirrorElements(from, to reflect.Value, code int16, message *string) {
	if from.Kind() != reflect.Slice {
		return
	}
	to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
	for i := range from.Len() {
		req, resp := from.Index(i), to.Index(i)
		resp.Addr().Interface().(interface{ Default() }).Default()
		if req.Kind() != reflect.Struct { // a bare name or number, which the response repeats in its first field of that type
			for _, f := range resp.Fields() {
				if f.Type() == req.Type() {
					f.Set(req)
					break
				}
			}
			req = reflect.ValueOf(struct{}{})
		}
		mirrorError(req, resp, code, message)
	}
}

func isStructSlice(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

func firstStructSlice(v reflect.Value) reflect.Value {
	for _, f := range v.Fields() {
		if isStructSlice(f) {
			return f
		}
	}
	return reflect.Value{}
}
