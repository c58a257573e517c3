package api

import (
	"context"
	"encoding/json"
	"fmt"
)

// Caller sends a request body to a controller and returns the response body.
type Caller interface {
	Post(ctx context.Context, path string, body []byte) ([]byte, error)
}

// querier is a [Caller] that may repeat a call which changes nothing.
type querier interface {
	Query(ctx context.Context, path string, body []byte) ([]byte, error)
}

// Do calls the method. Errors reported by the controller have type [*Error].
func (call Call[In, Out]) Do(ctx context.Context, via Caller, in In) (Out, error) {
	var out Out
	body, err := json.Marshal(in)
	if err != nil {
		return out, fmt.Errorf("encode request for API method %s.%s: %w", call.Group, call.Method, err)
	}
	send := via.Post
	if q, ok := via.(querier); ok && call.Kind == Query {
		send = q.Query
	}
	response, err := send(ctx, call.Path(), body)
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(response, &out); err != nil {
		return out, fmt.Errorf("decode response from API method %s.%s: %w", call.Group, call.Method, err)
	}
	return out, nil
}

// Path returns the method's URL path.
func (call Call[In, Out]) Path() string { return "/api/mesh/" + call.Group + "/" + call.Method }

// At returns a copy of the call that is routed to the plugin with the given ID.
func (call Call[In, Out]) At(plugin string) Call[In, Out] {
	call.Group = "plugins/" + plugin + "/" + call.Group
	return call
}
