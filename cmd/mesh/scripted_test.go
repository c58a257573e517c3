package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// scriptedMethod is one API method of a scriptedController.
type scriptedMethod struct {
	path   string
	handle func(*http.Request) (any, error)
}

func script[In, Out any](call api.Call[In, Out], handle func(context.Context, In) (Out, error)) scriptedMethod {
	return scriptedMethod{call.Path(), func(r *http.Request) (any, error) {
		var in In
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			return nil, err
		}
		return handle(r.Context(), in)
	}}
}

// respond scripts a method that always returns out.
func respond[In, Out any](call api.Call[In, Out], out Out) scriptedMethod {
	return script(call, func(context.Context, In) (Out, error) { return out, nil })
}

// reject scripts a method that always fails.
func reject[In, Out any](call api.Call[In, Out], code, message string) scriptedMethod {
	return script(call, func(context.Context, In) (out Out, _ error) { return out, &api.Error{Code: code, Message: message} })
}

// scriptedController serves the given methods concurrently. It knows no others.
func scriptedController(t *testing.T, methods ...scriptedMethod) *operator {
	t.Helper()
	return newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var out any
		route := strings.TrimPrefix(r.URL.Path, "/api/mesh/")
		var err error = &api.Error{Code: api.CodeNotFound, Message: "unknown method " + route, Reason: api.ReasonUnknownMethod, Subject: route}
		for _, method := range methods {
			if method.path == r.URL.Path {
				out, err = method.handle(r)
			}
		}
		if problem := (*api.Error)(nil); errors.As(err, &problem) {
			w.WriteHeader(http.StatusBadRequest)
			out = problem
		} else if err != nil {
			panic(http.ErrAbortHandler)
		}
		_ = json.NewEncoder(w).Encode(out) // fails only if the client has gone
	}))
}
