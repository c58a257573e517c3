package status

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// hexPrefixPattern matches a commit, digest or build ID, or a prefix of one. Fewer than four digits would be
// too ambiguous.
var hexPrefixPattern = regexp.MustCompile(`^(sha256:)?[0-9a-f]{4,64}$`)

// traceDeployment implements `mesh trace`, which links a commit to its builds and to the nodes that run them.
// in.Subject is a node, module, commit, digest or build ID. Node and module names take precedence over hex
// prefixes.
func (s *statusService) traceDeployment(ctx context.Context, c *extension.MethodContext, in api.TraceIn) (api.TraceOut, error) {
	out := api.TraceOut{Subject: in.Subject, Chains: []api.TraceChain{}}
	if err := s.Delivery.Await(ctx, c.Context, nil); err != nil {
		return out, err
	}
	t := &deploymentTracer{api: s, c: c}
	if err := t.loadModuleAndNodeStatuses(ctx); err != nil {
		return out, err
	}
	var err error
	switch {
	case t.hasNode(in.Subject):
		out.Kind = "node"
		err = t.traceModulesOnNode(ctx, &out)
	case t.moduleStatus(in.Subject) != nil:
		out.Kind = "module"
		status := t.moduleStatus(in.Subject)
		err = t.appendManifestTrace(ctx, &out, *status, status.BuiltFrom, status.Digest, nil)
	case hexPrefixPattern.MatchString(in.Subject):
		err = t.addTracesForAbbreviatedID(ctx, &out)
	default:
		err = &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("%q is not a known module, node, commit or digest", in.Subject),
			Remedy: "mesh status lists modules and nodes; a commit or digest needs at least four hex digits",
		}
	}
	if err == nil {
		err = s.verifyProvenance(ctx, c.Store, out.Chains)
	}
	if err == nil && in.SBOM {
		out.SBOMs, err = s.fetchSBOMs(ctx, c.Store, out.Chains)
	}
	return out, err
}

// deploymentTracer holds the module and node statuses that one `mesh trace` call reads.
type deploymentTracer struct {
	api     *statusService
	c       *extension.MethodContext
	modules []api.ModuleStatus
	nodes   []api.Node
}

func (t *deploymentTracer) loadModuleAndNodeStatuses(ctx context.Context) (err error) {
	if t.modules, err = t.api.Builds.StatusesOf(ctx, t.c.Store, t.c.Scope.IDs("module")); err != nil {
		return err
	}
	nodes, err := delivery.Observe(ctx, t.c.Store, delivery.NodeFilter{Scope: t.c.Scope}, t.c.Clock.Now())
	if err != nil {
		return err
	}
	t.nodes = delivery.APINodes(nodes)
	return nil
}

func (t *deploymentTracer) hasNode(name string) bool {
	return slices.ContainsFunc(t.nodes, func(n api.Node) bool { return n.Name == name })
}

func (t *deploymentTracer) moduleStatus(module string) *api.ModuleStatus {
	at := slices.IndexFunc(t.modules, func(m api.ModuleStatus) bool { return m.Module == module })
	if at < 0 {
		return nil
	}
	return &t.modules[at]
}

// traceModulesOnNode appends to out.Chains the commit, build and deployment state of each module on the node
// out.Subject. It describes the module's running version. If the module is not running, it describes the
// declared version.
func (t *deploymentTracer) traceModulesOnNode(ctx context.Context, out *api.TraceOut) error {
	at := slices.IndexFunc(t.nodes, func(n api.Node) bool { return n.Name == out.Subject })
	for _, on := range t.nodes[at].Modules {
		status := t.moduleStatus(on.Module)
		if status == nil {
			continue
		}
		digest := on.Running
		if digest == "" {
			digest = on.Declared
		}
		matches, err := t.api.Builds.FindByPrefix(ctx, t.c.Store, digestHex(digest))
		if err != nil {
			return err
		}
		commit := status.BuiltFrom
		if len(matches) > 0 && digest != status.Digest {
			commit = matches[0].Commit
		}
		if err := t.appendManifestTrace(ctx, out, *status, commit, digest, matches); err != nil {
			return err
		}
		last := &out.Chains[len(out.Chains)-1]
		last.Nodes = slices.DeleteFunc(last.Nodes, func(n api.TraceNode) bool { return n.Node != out.Subject })
	}
	return nil
}

func digestHex(digest string) string { return strings.TrimPrefix(digest, "sha256:") }

// addTracesForAbbreviatedID treats out.Subject as an abbreviated commit, digest or build ID. It adds a trace for each
// module with a matching build or source commit.
func (t *deploymentTracer) addTracesForAbbreviatedID(ctx context.Context, out *api.TraceOut) error {
	prefix := digestHex(out.Subject)
	matches, err := t.api.Builds.FindByPrefix(ctx, t.c.Store, prefix)
	if err != nil {
		return err
	}
	type key struct{ module, commit string }
	groups := map[key][]api.Build{}
	for _, build := range matches {
		if build.Module == "" || !t.c.Scope.Module(build.Module) {
			continue
		}
		groups[key{build.Module, build.Commit}] = append(groups[key{build.Module, build.Commit}], build)
		out.Kind = buildFieldMatchingPrefix(build, prefix)
	}
	for _, module := range t.modules {
		if strings.HasPrefix(module.Commit, prefix) && groups[key{module.Module, module.Commit}] == nil {
			groups[key{module.Module, module.Commit}] = []api.Build{}
			out.Kind = "commit"
		}
	}
	keys := make([]key, 0, len(groups))
	for k := range groups {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b key) int { return strings.Compare(a.module+"\n"+a.commit, b.module+"\n"+b.commit) })
	for _, k := range keys {
		status := t.moduleStatus(k.module)
		if status == nil {
			status = &api.ModuleStatus{Module: k.module, Repository: groups[k][0].Repository, Path: groups[k][0].Path}
		}
		digest := ""
		for _, build := range groups[k] {
			if digest == "" {
				digest = build.Digest
			}
		}
		if err := t.appendManifestTrace(ctx, out, *status, k.commit, digest, groups[k]); err != nil {
			return err
		}
	}
	if len(out.Chains) == 0 {
		return t.explainCommitWithoutModuleChanges(ctx, out, prefix)
	}
	return nil
}

func buildFieldMatchingPrefix(build api.Build, prefix string) string {
	switch {
	case strings.HasPrefix(build.Commit, prefix):
		return "commit"
	case strings.HasPrefix(digestHex(build.Digest), prefix):
		return "digest"
	}
	return "build"
}

// explainCommitWithoutModuleChanges is the fallback of `mesh trace` when a hash prefix matches no module
// source or build. The prefix may still name the latest commit of a watched repository. If so, out gets a
// note that the commit changed no module. If not, the result is a not-found error.
func (t *deploymentTracer) explainCommitWithoutModuleChanges(ctx context.Context, out *api.TraceOut, prefix string) error {
	repositories, err := t.api.Builds.ListRepositories(ctx, t.c.Store, t.c.Scope)
	if err != nil {
		return err
	}
	for _, repository := range repositories.Repositories {
		if strings.HasPrefix(repository.Commit, prefix) {
			out.Kind = "commit"
			out.Chains = append(out.Chains, api.TraceChain{
				Repository: repository.URL, Commit: repository.Commit, Seen: repository.LastSuccess, Nodes: []api.TraceNode{},
				Answer: "the commit was fetched and changed no module", Next: "mesh repo show " + repository.URL,
			})
			return nil
		}
	}
	return &api.Error{
		Code: api.CodeNotFound, Message: fmt.Sprintf("no module source or build matches %s", out.Subject),
		Remedy: "mesh repo ls shows the last fetched commits; only the newest commit of each poll is recorded",
	}
}

// appendManifestTrace appends to out.Chains the commit, builds and per-node deployment state of one manifest.
func (t *deploymentTracer) appendManifestTrace(
	ctx context.Context, out *api.TraceOut, module api.ModuleStatus, commit, digest string, matches []api.Build,
) error {
	chain := api.TraceChain{
		Module: module.Module, Repository: module.Repository, Path: module.Path, Commit: commit, Digest: digest,
		Builds: matches, Nodes: []api.TraceNode{}, Current: digest != "" && digest == module.Digest,
	}
	if commit == "" {
		chain.Commit = module.Commit
	}
	if chain.Commit == module.Commit {
		chain.Seen = module.Seen
	}
	if matches == nil && digest != "" {
		found, err := t.api.Builds.FindByPrefix(ctx, t.c.Store, digestHex(digest))
		if err != nil {
			return err
		}
		chain.Builds = found
	}
	if matches == nil && digest == "" { // the module has no manifest yet, so show its last build, which explains why
		last, err := t.api.Builds.Last(ctx, t.c.Store, module.Module)
		if err != nil {
			return err
		}
		if last != nil {
			chain.Builds = []api.Build{*last}
		}
	}
	for _, build := range chain.Builds {
		if chain.Provenance == "" && build.Digest == digest {
			chain.Provenance = build.Provenance // the first match is the newest build of this manifest
		}
	}
	if digest != "" {
		pushes, err := t.firstPushOfManifestByNode(ctx, module.Module, digest)
		if err != nil {
			return err
		}
		for _, node := range t.nodes {
			push, pushed := pushes[node.Name]
			if on := manifestStateOnNode(node, module, digest, push, pushed); on.State != stateAbsent {
				chain.Nodes = append(chain.Nodes, on)
			}
		}
	}
	chain.Answer, chain.Next = summarizeDeployment(chain, module)
	out.Chains = append(out.Chains, chain)
	return nil
}

// States of a manifest on a node.
const (
	stateRunning  = "running"
	stateFailing  = "failing"
	statePushed   = "pushed"
	stateFailed   = "failed" // pushed, and the node could not apply it
	stateDeclared = "declared"
	stateBlocked  = "blocked"
	stateReplaced = "replaced"
	stateAbsent   = "absent"
)

// firstPushOfManifestByNode returns, per node, the first push that included a manifest.
func (t *deploymentTracer) firstPushOfManifestByNode(ctx context.Context, module, digest string) (map[string]api.TraceNode, error) {
	rows, err := t.c.Store.Query(ctx, `
SELECT DISTINCT ON (node) node, generation, pushed_at, pushed_by FROM mesh.declarations
WHERE body->'modules'->>$1 = $2 ORDER BY node, epoch, generation`, module, digest)
	if err != nil {
		return nil, fmt.Errorf("list pushed declarations that include module %s: %w", module, err)
	}
	first := map[string]api.TraceNode{}
	var on api.TraceNode
	_, err = pgx.ForEachRow(rows, []any{&on.Node, &on.Generation, &on.PushedAt, &on.PushedBy}, func() error {
		first[on.Node] = on
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list pushed declarations that include module %s: %w", module, err)
	}
	return first, nil
}

// manifestStateOnNode returns entry with the manifest's deployment state on node filled in. pushed indicates
// whether the manifest was ever pushed to the node. If so, entry must already describe the first push.
func manifestStateOnNode(node api.Node, module api.ModuleStatus, digest string, entry api.TraceNode, pushed bool) api.TraceNode {
	entry.Node, entry.State = node.Name, stateAbsent
	deployed := node.On(module.Module)
	if deployed == nil {
		if pushed {
			entry.State, entry.Note = stateReplaced, "it was pushed, and the module is no longer assigned"
		}
		return entry
	}
	entry.Running = deployed.Running
	switch {
	case deployed.Running == digest && deployed.State == api.NodeModuleFailing:
		entry.State, entry.AppliedAt = stateFailing, node.AppliedAt
	case deployed.Running == digest:
		entry.State, entry.AppliedAt = stateRunning, node.AppliedAt
		if deployed.Declared == "" {
			entry.Note = "no longer assigned: " + removeReplicaCommand(module) + " removes it"
		}
	case len(deployed.Blocked) > 0:
		entry.State, entry.Note = stateBlocked, api.Messages(deployed.Blocked)
	case deployed.Declared == digest && pushed && isCurrentDeclarationPushed(node):
		entry.State, entry.Note = statePushed, node.Cause
		if api.ApplyFailed(node.State) {
			entry.State = stateFailed
		}
	case deployed.Declared == digest:
		entry.State = stateDeclared
	case pushed:
		entry.State = stateReplaced
	default:
		return api.TraceNode{Node: node.Name, State: stateAbsent}
	}
	return entry
}

// isCurrentDeclarationPushed reports whether the node's current declaration has been pushed.
func isCurrentDeclarationPushed(node api.Node) bool {
	return !slices.ContainsFunc(node.Reasons, func(r api.Reason) bool {
		return r.Code == delivery.DeclarationChanged || r.Code == delivery.NeverPushed
	})
}

// summarizeDeployment describes in one sentence how far a module's deployment has progressed, and suggests
// the next command to run.
func summarizeDeployment(chain api.TraceChain, module api.ModuleStatus) (text, next string) {
	nodesByState := map[string][]string{}
	for _, node := range chain.Nodes {
		nodesByState[node.State] = append(nodesByState[node.State], node.Node)
	}
	var parts []string
	addPart := func(state, words string) {
		if names := nodesByState[state]; len(names) > 0 {
			parts = append(parts, words+" "+strings.Join(names, ", "))
		}
	}
	addPart(stateRunning, "runs on")
	addPart(stateFailing, "fails on")
	addPart(statePushed, "is pushed to and not applied by")
	addPart(stateFailed, "could not be applied by")
	addPart(stateDeclared, "is built and not pushed to")
	addPart(stateBlocked, "is held back from")
	addPart(stateReplaced, "was replaced on")
	switch {
	case chain.Digest == "" && lastBuildFailed(chain):
		return "its build failed: " + chain.Builds[0].Error.Message, "mesh builds show " + chain.Builds[0].ID[:12]
	case chain.Digest == "" && lastBuildPending(chain):
		return "its build has not finished", "mesh builds logs -f " + chain.Builds[0].ID[:12]
	case chain.Digest == "" && module.State == catalogue.StateRemoved:
		return "the module was removed from its repository", ""
	case chain.Digest == "" && module.Error != "":
		return "it cannot be built: " + module.Error, "correct it and commit"
	case chain.Digest == "":
		return "it has not been built yet", "mesh build --behind"
	case len(parts) == 0 && len(module.Nodes) == 0:
		return "it is built and assigned to no node", "mesh assign " + chain.Module + " --node NODE"
	case len(parts) == 0:
		return "it is built and was replaced before it was pushed anywhere", "mesh trace " + chain.Module
	case len(nodesByState[stateDeclared]) > 0:
		next = hint.ReleaseBuild(chain.Module)
	case len(nodesByState[stateBlocked]) > 0:
		next = "mesh why " + chain.Module + " " + nodesByState[stateBlocked][0]
	case len(nodesByState[stateFailed]) > 0:
		next = "mesh why " + chain.Module + " " + nodesByState[stateFailed][0]
	case len(nodesByState[stateFailing])+len(nodesByState[statePushed]) > 0:
		next = "mesh node show " + slices.Concat(nodesByState[stateFailing], nodesByState[statePushed])[0]
	}
	return "it " + strings.Join(parts, "; "), next
}

func lastBuildFailed(chain api.TraceChain) bool {
	return len(chain.Builds) > 0 && chain.Builds[0].Error != nil
}

func lastBuildPending(chain api.TraceChain) bool {
	return len(chain.Builds) > 0 && chain.Builds[0].Ended.IsZero()
}
