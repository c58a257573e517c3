package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// CallMethod calls the API method at route and prints its JSON response.
func (a *App) CallMethod(cmd *cobra.Command, route string, args []string) error {
	body, err := requestBodyFromArgs(args)
	if err != nil {
		return err
	}
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		response, err := client.Post(ctx, "/api/mesh/"+route, body)
		if problem, ok := errors.AsType[*api.Error](err); ok && problem.Reason == api.ReasonUnknownField { // the user has typed its name
			return &ExitError{Code: ExitUsage, Message: problem.Message, Hints: []string{problem.Remedy}}
		}
		if err != nil {
			return err
		}
		var out bytes.Buffer
		if json.Indent(&out, bytes.TrimSpace(response), "", "  ") != nil {
			out.Write(response)
		}
		fmt.Fprintln(a.Stdout, out.String())
		return nil
	})
}

// requestBodyFromArgs builds a request body from either one JSON object or NAME=TEXT pairs.
func requestBodyFromArgs(args []string) ([]byte, error) {
	if len(args) == 1 && strings.HasPrefix(args[0], "{") {
		return []byte(args[0]), nil
	}
	fields := map[string]string{}
	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, UsageError("invalid argument %q: expected NAME=TEXT or a JSON object", arg)
		}
		fields[name] = text
	}
	return json.Marshal(fields)
}
