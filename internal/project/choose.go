package project

import (
	"context"
	"regexp"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/internal/composefile"
	"github.com/mesh-control/mesh/internal/scaffold"
)

var (
	composeBuildKey = regexp.MustCompile(`(?m)^[^#\n]*\b(build|include|extends)"?\s*:`)
	composeWebImage = regexp.MustCompile(`(?m)^[^#\n]*\bimage"?\s*:.*(ruby|php|wordpress|drupal|nginx|httpd|apache|caddy)`)
)

// ChoosesCompose returns the Compose file to use instead of the project in dir, or "". projectErr is the error of
// [DraftUnlessServed]. A Compose file that builds nothing usually runs only the project's databases.
func ChoosesCompose(dir string, projectErr error) (file string) {
	if file = composefile.Find(dir); file != "" && (projectErr != nil || FileMayMatch(file, composeBuildKey)) {
		return file
	}
	return ""
}

// FileMayMatch reports whether a file matches a pattern or cannot be read.
func FileMayMatch(file string, pattern *regexp.Regexp) bool {
	text, err := buildrules.ReadFile(file)
	return err != nil || pattern.Match(text)
}

// Draft drafts a module that builds and runs the project in dir. See [scaffold.New].
func Draft(ctx context.Context, rules Rules, dir string, options scaffold.Options) (*scaffold.Draft, error) {
	builder, err := rules.Scaffold(ctx, dir)
	if err != nil {
		return nil, err
	}
	return scaffold.New(dir, options, builder)
}

// DraftUnlessServed drafts a module for the project in dir. Pages and scripts that a Compose file's web server may already
// serve are not a project of their own.
func DraftUnlessServed(ctx context.Context, rules Rules, dir string, options scaffold.Options) (*scaffold.Draft, error) {
	draft, err := Draft(ctx, rules, dir, options)
	compose := composefile.Find(dir)
	switch {
	case err != nil || compose == "":
		return draft, err
	case draft.Tentative && (len(draft.Files) == 0 || FileMayMatch(compose, composeWebImage)):
		return nil, scaffold.ErrNoProject
	}
	draft.Notes = append(draft.Notes, compose+" does not build this project, so its services are left out; mesh module import converts it")
	return draft, nil
}
