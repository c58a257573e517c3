package access

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

// scopeList is the value of --on. It holds each use of the flag as it was typed.
type scopeList []string

func (l *scopeList) String() string { return strings.Join(*l, ",") }

// Type makes the shell complete each scope in a list.
func (*scopeList) Type() string { return "stringSlice" }

func (l *scopeList) Set(value string) error {
	*l = append(*l, value)
	if all := splitScopes(*l...); len(all) > 1 && slices.Contains(all, "") {
		return errors.New("an empty scope would cover the whole mesh; use TYPE/NAME, such as module/shop")
	}
	return nil
}

// values returns the flag's values, or else the empty scope of the whole mesh.
func (l *scopeList) values() []string {
	if len(*l) == 0 {
		return []string{""}
	}
	return *l
}

// scopeSeparator matches a comma between scopes. Other commas belong to a name, such as a label's value.
var scopeSeparator = regexp.MustCompile(`, *([a-z][a-z0-9-]*/)`)

// splitScopes returns the distinct scopes in comma-separated lists.
func splitScopes(lists ...string) (scopes []string) {
	for _, list := range lists {
		for scope := range strings.SplitSeq(scopeSeparator.ReplaceAllString(list, "\x00$1"), "\x00") {
			if !slices.Contains(scopes, scope) {
				scopes = append(scopes, scope)
			}
		}
	}
	return scopes
}

// changeGrants grants or revokes a role on each scope by calling change, and describes the changed grants. If a call
// fails, it prints the earlier changes, which stay in effect.
func changeGrants(ctx context.Context, a *cli.App, client api.Caller, role string, on scopeList, revoke bool, change func(api.Grant) error) (string, error) {
	var done []string
	var changed []api.Grant
	apply := func(scope string) error {
		grant := api.Grant{Role: role, Scope: scope}
		err := change(grant)
		if err == nil {
			done = append(done, grant.String())
			changed = append(changed, grant)
		}
		return err
	}
	var scopes []string
	for _, list := range on.values() {
		// Earlier releases stored a whole list as one scope.
		if storedWhole := revoke && len(splitScopes(list)) > 1 && apply(list) == nil; !storedWhole {
			scopes = append(scopes, list)
		}
	}
	scopes = splitScopes(scopes...)
	for _, scope := range scopes {
		if err := apply(scope); err != nil {
			if len(done) > 0 {
				fmt.Fprintln(a.Stderr, "warning: only these grants were changed:", strings.Join(done, ", "))
			}
			return "", err
		}
	}
	if !revoke {
		printGrantWarnings(ctx, a, client, changed)
	}
	return strings.Join(done, ", "), nil
}

// printGrantWarnings prints the controller's review of grants that it has stored. A failed review must not fail the command.
func printGrantWarnings(ctx context.Context, a *cli.App, client api.Caller, grants []api.Grant) {
	var printed []string
	for _, grant := range grants {
		review, _ := api.GrantReview.Do(ctx, client, grant)
		for _, warning := range review.Warnings {
			if !slices.Contains(printed, warning.Message) {
				printed = append(printed, warning.Message)
				fmt.Fprintln(a.Stderr, "warning: "+strings.TrimSuffix(warning.Message+"; "+warning.Remedy, "; "))
			}
		}
	}
}
