package composefile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// modelToProject is like [loader.ModelToProject], but checks the dependencies itself. The cycle check of compose-go
// walks every path, which takes exponential time. In the model, depends_on includes links and volumes_from.
func (p *project) modelToProject(model map[string]any, options *loader.Options, details types.ConfigDetails) (*types.Project, error) {
	services, _ := model["services"].(map[string]any)
	dependencies := map[string]any{}
	for name, value := range services {
		service, _ := value.(map[string]any)
		dependencies[name] = service["depends_on"]
		delete(service, "depends_on")
	}
	project, err := loader.ModelToProject(model, options, details)
	if err != nil {
		return nil, err
	}
	for name, s := range project.Services {
		if err := loader.Transform(dependencies[name], &s.DependsOn); err != nil {
			return nil, fmt.Errorf("services.%s.depends_on: %w", name, err)
		}
		project.Services[name] = s
	}
	return project, p.checkDependencies(project)
}

// checkDependencies refuses a cycle, and a dependency on a service that does not start.
func (p *project) checkDependencies(project *types.Project) error {
	var path []string
	started, finished := map[string]bool{}, map[string]bool{}
	var visit func(name string) error
	visit = func(name string) error {
		if finished[name] {
			return nil
		}
		if started[name] {
			return fmt.Errorf("dependency cycle detected: %s -> %s; remove one of these dependencies", strings.Join(path[slices.Index(path, name):], " -> "), name)
		}
		started[name], path = true, append(path, name)
		for other, dependency := range sortedByKey(project.Services[name].DependsOn) {
			_, enabled := project.Services[other]
			switch disabled, isDisabled := project.DisabledServices[other]; {
			case enabled:
				if err := visit(other); err != nil {
					return err
				}
			case !isDisabled:
				return fmt.Errorf("service %q depends on undefined service %q", name, other)
			case dependency.Required:
				return fmt.Errorf("service %q depends on %q, which is not enabled; %s", name, other, p.howToEnable(disabled.Profiles[0]))
			}
		}
		finished[name], path = true, path[:len(path)-1]
		return nil
	}
	for name := range sortedByKey(project.Services) {
		if err := visit(name); err != nil {
			return err
		}
	}
	return nil
}
