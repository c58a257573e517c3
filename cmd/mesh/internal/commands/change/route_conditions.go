package change

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// conditionFlags holds the flags of mesh route protect that are not about a password.
type conditionFlags struct {
	from, headers []string
	auth, host    string
}

func (f *conditionFlags) add(command *cobra.Command) {
	flags := command.Flags()
	flags.StringArrayVar(&f.from, "from", nil, "admit only these `addresses` and ranges, separated by commas or white space; replaces the list")
	flags.StringVar(&f.auth, "auth", "", "ask this `MODULE[/PATH]` about each request, and admit it after a 2xx response")
	flags.StringSliceVar(&f.headers, "auth-header", nil, "pass this `header` of that response to the application, and remove it from clients' requests")
	flags.StringVar(&f.host, "auth-host", "", "host `name` of the route to ask, if that module has several containers with routes")
}

// parse returns nil if no condition is given.
func (f *conditionFlags) parse(cmd *cobra.Command) (*api.RouteConditions, error) {
	flags := cmd.Flags()
	if !flags.Changed("auth") && (flags.Changed("auth-header") || flags.Changed("auth-host")) {
		return nil, cli.UsageError("--auth-header and --auth-host need --auth MODULE")
	}
	if !flags.Changed("from") && !flags.Changed("auth") {
		return nil, nil
	}
	var conditions api.RouteConditions
	if flags.Changed("from") {
		conditions.From = strings.Fields(strings.ReplaceAll(strings.Join(f.from, " "), ",", " "))
		if problem := access.CheckRanges(conditions.From); problem != nil {
			return nil, cli.UsageError("--%v", problem)
		}
	}
	if flags.Changed("auth") {
		module, _, _ := strings.Cut(f.auth, "/")
		if module == "" || strings.ContainsAny(module, ":?") {
			return nil, cli.UsageError("--auth takes a module and an optional path, as in login or login/oauth2/auth")
		}
		conditions.Auth = &api.RouteAuth{Module: module, Host: schema.ASCIIHostName(f.host), Path: f.auth[len(module):], Headers: f.headers}
	}
	return &conditions, nil
}

func nameProtections(password, from, auth bool) string {
	var names []string
	if from {
		names = append(names, "the allowed addresses")
	}
	if password {
		names = append(names, "the password")
	}
	if auth {
		names = append(names, "the sign-in")
	}
	return strings.Join(names, " and ")
}

func describeCondition(c api.RouteCondition) string {
	text := fmt.Sprintf("the allowed addresses for %s are %s", describeSelector(c.RouteSelector), shortlist.Join(c.From, ", ", 8))
	if c.Auth != nil {
		text = fmt.Sprintf("the sign-in for %s is %s%s", describeSelector(c.RouteSelector), c.Auth.Module, c.Auth.Path)
		if c.Auth.Host != "" {
			text += " at " + c.Auth.Host
		}
		if len(c.Auth.Headers) > 0 {
			text += ", which sets " + strings.Join(c.Auth.Headers, ", ")
		}
	}
	if c.Removed {
		return "until the next deploy, " + text
	}
	return text
}
