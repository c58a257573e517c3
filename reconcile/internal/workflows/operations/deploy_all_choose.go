package operations

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// maxBuildsOfModule ends a deploy's builds of a module whose bases or variables keep changing.
const maxBuildsOfModule = 3

// buildChooser decides for each module of a commit whether it is ready, needs a build, or is held back. It makes no query for a module.
type buildChooser struct {
	builds     *commitBuilds
	order      *commitOrder
	request    api.DeployAllIn
	modules    map[string]api.ModuleStatus
	manifests  map[string]inventory.ManifestRow
	rolledBack map[string]bool
}

// chooseBuilds starts a round of builds, which may be empty.
func chooseBuilds(ctx context.Context, r commitRun) (err error) {
	c := buildChooser{builds: &r.Builder, order: &r.Order, request: r.Request, rolledBack: map[string]bool{}}
	if c.modules, err = listModules(ctx, r.runner); err != nil {
		return err
	}
	if c.manifests, err = inventory.Manifests(ctx, r.Store); err != nil {
		return err
	}
	assignments, err := inventory.Assignments(ctx, r.Store)
	if err != nil {
		return err
	}
	for _, a := range assignments {
		c.rolledBack[a.Module] = c.rolledBack[a.Module] || a.RolledBack != ""
	}
	c.builds.Held = maps.Clone(c.builds.Failed)
	c.builds.Exempt = nil
	for _, s := range r.Contents.Sources {
		c.chooseOwn(s)
	}
	if r.File.Applies > 0 {
		c.chooseOthers(r.File.AddsSources)
	}
	for module, h := range r.File.Unset {
		if _, isHeld := c.builds.Held[module]; !isHeld {
			set(&c.builds.Held, module, h)
		}
	}
	c.holdConsumers()
	c.builds.Round++
	return nil
}

func (c buildChooser) chooseOwn(s refread.Source) {
	name := sourceName(s)
	m := c.modules[s.Module]
	isBuilt := c.manifests[name].Document.Source.Tree == s.Tree
	isHead := m.Tree == s.Tree
	failedBefore := isHead && m.State == catalogue.StateFailed
	if !c.order.HasBaseline && (m.Commit == c.request.Commit || s.Module == "" || (!isBuilt && !failedBefore && s.Error == "")) {
		c.order.markChanged(name)
	}
	causes := otherCauses(m)
	hasNewCause := c.builds.Round > 0 && causes != "" && causes != c.builds.Causes[name]
	if causes != "" {
		set(&c.builds.Causes, name, causes)
	}
	attempts := len(c.builds.Requested[name])
	_, failed := c.builds.Failed[name]
	holdBack := func(h hold) { set(&c.builds.Held, name, h) }
	switch {
	case failed:
	case s.Error != "":
		holdBack(hold{Message: s.Error, Remedy: "commit a fix"})
	case isBuilt && c.rolledBack[name] && c.order.Restated[name]:
		holdBack(hold{Message: "it is rolled back, so its changes in mesh.json were not applied", Remedy: "commit a fix or a revert of its source"})
	case isBuilt && c.rolledBack[name]:
		holdBack(rolledBackHold(name))
	case isBuilt && (causes == "" || m.Suspended != ""):
	case !isBuilt && c.ignoresSource(m):
		c.builds.Exempt = append(c.builds.Exempt, name)
		if hasReason(m, catalogue.VariableChanged) && attempts == 0 {
			c.builds.Others = append(c.builds.Others, name)
		}
	case m.Suspended != "":
		holdBack(hold{Message: m.Suspended, Remedy: "mesh module resume " + name, Deliberate: true})
	case m.State == catalogue.StateRemoved, m.State == catalogue.StateConflict, m.Path != s.Path, m.Repository != c.request.Repository:
		holdBack(hold{Message: "a newer commit has moved or removed it", Remedy: "deploy that commit"})
	case hasNewCause && attempts < maxBuildsOfModule:
		c.order.markChanged(name)
		c.builds.Own = append(c.builds.Own, name)
	case attempts == 0 && (!failedBefore || c.order.Changed[name] || c.request.Retry):
		c.builds.Own = append(c.builds.Own, name)
	case attempts == 0 && (!isBuilt || hasReason(m, catalogue.VariableChanged)):
		holdBack(hold{Message: "its build failed before", Remedy: "mesh why " + name})
	case !isBuilt:
		holdBack(hold{Message: "a build of another commit has replaced this one's", Remedy: "run the command again"})
	}
}

func rolledBackHold(module string) hold {
	return hold{Message: "it stays rolled back until its source changes", Remedy: "mesh deploy " + module + " --retry", Deliberate: true}
}

// ignoresSource reports whether a module is not behind its source although it has no build of it. It is then promoted, or a provider
// that nothing needs.
func (c buildChooser) ignoresSource(m api.ModuleStatus) bool {
	isValid := slices.Contains([]string{catalogue.StateOK, catalogue.StateBehind, catalogue.StateFailed}, m.State)
	isBehind := hasReason(m, catalogue.SourceChanged) || hasReason(m, catalogue.NeverBuilt)
	built := c.manifests[m.Module]
	isCurrent := built.Digest == m.Digest // a build may have ended between the two reads
	return isValid && isCurrent && !isBehind && built.Document.Source.Tree != m.Tree
}

// otherCauses identifies the reasons for a build that have nothing to do with the source. It is empty if there are none.
func otherCauses(m api.ModuleStatus) string {
	ignored := []string{catalogue.NeverBuilt, catalogue.SourceChanged, catalogue.LastBuildFailed, catalogue.Suspended, catalogue.NotDeployed}
	var text string
	for _, reason := range m.Reasons {
		if !slices.Contains(ignored, reason.Code) {
			text += reason.Message
		}
	}
	if text == "" {
		return ""
	}
	return api.Short(schema.Digest([]byte(text)))
}

func hasReason(m api.ModuleStatus, code string) bool {
	return slices.ContainsFunc(m.Reasons, func(reason api.Reason) bool { return reason.Code == code })
}

// chooseOthers selects the modules of other refs and repositories that need a build only because of the mesh.json.
func (c buildChooser) chooseOthers(addsSources bool) {
	for _, name := range slices.Sorted(maps.Keys(c.modules)) {
		m := c.modules[name]
		inRepository := m.Repository == c.request.Repository
		isBuildable := (m.State == catalogue.StateBehind || m.State == catalogue.StateFailed) && !hasReason(m, catalogue.NotDeployed)
		if (inRepository && m.Environment == "") || !isBuildable || len(c.builds.Requested[name]) > 0 {
			continue
		}
		onlyVariables := hasReason(m, catalogue.VariableChanged) && !hasReason(m, catalogue.SourceChanged)
		isStated := c.order.Changed[name] && (m.Digest == "" || onlyVariables)
		mayBeAllowedNow := addsSources && inRepository && m.State == catalogue.StateFailed && !strings.HasPrefix(m.Environment, "preview-")
		if isStated || mayBeAllowedNow {
			c.builds.Others = append(c.builds.Others, name)
		}
	}
}

// holdConsumers holds back the changed modules that require one whose change has failed, because they may need its new version.
func (c buildChooser) holdConsumers() {
	var failed []string
	for _, name := range slices.Sorted(maps.Keys(c.builds.Held)) {
		if !c.builds.Held[name].Deliberate && c.order.Changed[name] {
			failed = append(failed, name)
		}
	}
	for i := 0; i < len(failed); i++ {
		provider := c.manifests[failed[i]].Document
		for _, name := range slices.Sorted(maps.Keys(c.order.Changed)) {
			consumer := c.manifests[name].Document
			_, isHeld := c.builds.Held[name]
			if !isHeld && consumer.Source.Environment == provider.Source.Environment && requires(consumer, provider) {
				set(&c.builds.Held, name, hold{Message: "it requires " + failed[i] + ", which is held back"})
				failed = append(failed, name)
			}
		}
	}
}

func requires(consumer, provider schema.Manifest) bool {
	return slices.ContainsFunc(provider.Provides, func(p schema.Provision) bool {
		return slices.ContainsFunc(schema.Requirements(consumer.Requires, consumer.Resources), func(r schema.Requirement) bool { return r.Name == p.Name })
	})
}
