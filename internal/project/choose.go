package project

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

var composeWebImage = regexp.MustCompile(`ruby|php|wordpress|drupal|nginx|httpd|apache|caddy`)

// FileMayMatch reports whether a file matches a pattern or cannot be read.
func FileMayMatch(file string, pattern *regexp.Regexp) bool {
	text, err := buildrules.ReadFile(file)
	return err != nil || pattern.MatchString(textfile.Decode(text))
}

// Draft drafts a module that builds and runs the project in dir. See [scaffold.New].
func Draft(ctx context.Context, rules Rules, dir string, options scaffold.Options) (*scaffold.Draft, error) {
	builder, err := rules.Scaffold(ctx, dir)
	if err != nil {
		return nil, err
	}
	return scaffold.New(dir, options, builder)
}

// Choice is the way to run a project. Either Draft or ComposeFile is set.
type Choice struct {
	Draft       *scaffold.Draft
	ComposeFile string
	Doubt       string // why the operator may prefer the source to ComposeFile; empty if there is no such reason
}

// Choose drafts a module for the project in dir, or finds the Compose file that runs it. A Compose file that runs only the
// project's databases never takes the project's place.
func Choose(ctx context.Context, rules Rules, dir string, options scaffold.Options) (Choice, error) {
	const usesImage = "runs a published image, so changes to this source have no effect"
	composeFile := composefile.Find(dir)
	if composeFile == "" {
		draft, err := Draft(ctx, rules, dir, options)
		return Choice{Draft: draft}, err
	}
	text, _ := buildrules.ReadFile(composeFile) // an unreadable file is chosen, and its conversion reports the error
	survey := composefile.SurveyText(text)
	options.MountsSource = survey.MountsSource
	draft, err := Draft(ctx, rules, dir, options)
	leftOut := "the services of " + composeFile + " are left out"
	images := slices.Collect(maps.Keys(survey.Applications))
	switch {
	case options.App != "":
	case draft != nil && draft.ForProduction && survey.OnlyProject && (survey.Development || draft.DevelopmentDockerfile != ""):
		leftOut += ", as they are for development"
	case survey.Development:
		return Choice{ComposeFile: composeFile, Doubt: "seems to be for development, which can show secrets to visitors"}, nil
	case survey.Builds, errors.Is(err, scaffold.ErrNoProject):
		return Choice{ComposeFile: composeFile}, nil
	case draft == nil && len(images) > 0:
		return Choice{ComposeFile: composeFile, Doubt: usesImage}, nil
	case draft == nil:
	case draft.Tentative && (len(draft.Files) == 0 || slices.ContainsFunc(images, composeWebImage.MatchString)): // it serves these files
		return Choice{ComposeFile: composeFile}, nil
	case runsImageOf(survey, draft):
		return Choice{ComposeFile: composeFile, Doubt: usesImage}, nil
	}
	if err != nil {
		return Choice{}, err
	}
	note := leftOut + "; to run them instead of this source, launch that file"
	draft.Notes, draft.Decisions = append(draft.Notes, note), append(draft.Decisions, note)
	return Choice{Draft: draft}, nil
}

// runsImageOf reports whether a Compose file has a service with the name or the port of the drafted application.
func runsImageOf(survey composefile.Survey, draft *scaffold.Draft) bool {
	container := draft.Module.Resources[0]
	isOwnPort := func(port int) bool {
		return slices.Contains(container.Ports, schema.Port{Container: port}) ||
			slices.ContainsFunc(container.Routes, func(route schema.Route) bool { return route.Port == port })
	}
	for image, ports := range survey.Applications {
		if image == draft.Module.Name || slices.ContainsFunc(ports, isOwnPort) {
			return true
		}
	}
	return false
}
