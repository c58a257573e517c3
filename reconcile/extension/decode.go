package extension

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// decodeBody strictly decodes one JSON value. It rejects unknown fields, duplicate fields and trailing data.
// An empty body is treated as {}. A null body is rejected, because the decoder would silently ignore it.
func decodeBody(body []byte, into any) error {
	switch text := bytes.TrimSpace(body); {
	case len(text) == 0:
		body = []byte("{}")
	case string(text) == "null":
		return &api.Error{Code: api.CodeInvalidInput, Message: "body: null is not an object", Remedy: "send {} for an empty request"}
	}
	err := json.Unmarshal(body, into, json.RejectUnknownMembers(true))
	if err == nil {
		return rejectNUL(body)
	}
	where := "body"
	var semantic *json.SemanticError
	var syntactic *jsontext.SyntacticError
	switch {
	case errors.As(err, &semantic) && semantic.JSONPointer != "":
		where = string(semantic.JSONPointer)
	case errors.As(err, &syntactic) && syntactic.JSONPointer != "":
		where = string(syntactic.JSONPointer)
	}
	invalid := &api.Error{
		Code:    api.CodeInvalidInput,
		Message: fmt.Sprintf("%s: %s", where, describeDecodeError(err)),
		Remedy:  "check the method's schema in /api/openapi.json",
	}
	if errors.Is(err, json.ErrUnknownName) {
		invalid.Reason, invalid.Subject = api.ReasonUnknownField, where
	}
	return invalid
}

// rejectNUL returns an error if a string in body contains NUL, which PostgreSQL cannot store.
func rejectNUL(body []byte) error {
	if !bytes.Contains(body, []byte(`\u0000`)) {
		return nil
	}
	decoder := jsontext.NewDecoder(bytes.NewReader(body))
	for {
		token, err := decoder.ReadToken()
		if err != nil {
			return nil //nolint:nilerr // end of input: the body is known to be valid
		}
		if token.Kind() == '"' && strings.Contains(token.String(), "\x00") {
			return &api.Error{Code: api.CodeInvalidInput, Message: string(decoder.StackPointer()) + ": strings must not contain NUL"}
		}
	}
}

func describeDecodeError(err error) string {
	if errors.Is(err, json.ErrUnknownName) {
		return "unknown field"
	}
	if errors.Is(err, jsontext.ErrDuplicateName) {
		return "duplicate field"
	}
	return err.Error()
}

// encodeJSON marshals v with nil slices as [] and map keys sorted.
func encodeJSON(v any) ([]byte, error) {
	return json.Marshal(v, json.Deterministic(true))
}
