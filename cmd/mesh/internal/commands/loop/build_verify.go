package loop

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

// unverifiableModules returns the named modules whose stored build --verify cannot reproduce, because it claims the current
// source but another toolchain. A false claim must not pass as a successful verification.
func unverifiableModules(ctx context.Context, client api.Caller, in api.BuildRequestIn) (names []string, _ error) {
	if !in.Verify || in.NoCache || len(in.Modules) == 0 {
		return nil, nil
	}
	behind, err := api.ModuleBehind.Do(ctx, client, api.None{})
	if err != nil {
		return nil, err
	}
	for _, m := range behind.Modules {
		has := func(code string) bool {
			return slices.ContainsFunc(m.Reasons, func(r api.Reason) bool { return r.Code == code })
		}
		if slices.Contains(in.Modules, m.Module) && has("RecipeChanged") && !has("SourceChanged") {
			names = append(names, m.Module)
		}
	}
	return names, nil
}

func unverifiableError(names []string) error {
	return &cli.ExitError{
		Code: cli.ExitFailed, Message: "not verified, because the stored build is from another toolchain: " + strings.Join(names, ", "),
		Hints: []string{"a new build has replaced it; mesh deploy MODULE runs that one"},
	}
}
