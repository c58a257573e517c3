package scaffold

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

// top returns the project in the module's directory.
func (p *project) top() *project { return cmp.Or(p.workspace, p) }

// memberProjects returns the members of a JavaScript workspace, sorted by directory.
func (p *project) memberProjects() (members []*project) {
	patterns := buildrules.ReadWorkspace(p.readFileStart)
	for _, name := range p.names {
		dir, isPackage := strings.CutSuffix(name, "/package.json")
		if !isPackage || !patterns.Has(dir) {
			continue
		}
		files := map[string]File{}
		for i, _ := slices.BinarySearch(p.names, dir+"/"); i < len(p.names) && subpath.Within(p.names[i], dir); i++ {
			files[p.names[i][len(dir)+1:]] = p.files[p.names[i]]
		}
		options := p.options
		options.App = strings.TrimPrefix(options.appPath(), dir+"/")
		member := newProject(filepath.Join(p.dir, dir), options, p.builder, files)
		member.workspace, member.member = p, dir
		members = append(members, member)
	}
	return members
}

var (
	// delegates matches a root script that only runs the scripts of members.
	delegates  = regexp.MustCompile(`\b(turbo|lerna|nx|workspaces?)\b|--filter|\bp?npm .*-[rwF]\b`)
	sampleOnly = regexp.MustCompile(`(^|/)(examples?|tests?|fixtures|playgrounds?)(/|$)`)
)

// isApplication reports whether a Node package serves something itself.
func (p *project) isApplication() bool {
	pkg := p.readNodePackage()
	runs := func(script string) bool {
		return pkg.Scripts[script] != "" && !delegates.MatchString(pkg.Scripts[script])
	}
	isServed := (p.framework.port != 0 && !p.framework.library) || p.hasFile("index.html")
	return p.glob("Dockerfile", "Containerfile", "Procfile") != nil || (!pkg.Uses("expo", "react-native", "electron") && (runs("start") || (isServed && runs("build"))))
}

// chooseApplication returns the workspace member to run, or p itself.
func (p *project) chooseApplication() (*project, error) {
	wanted := p.options.appPath()
	label := p.options.appLabel()
	if p.chosenFile != "" {
		return chooseOwnerOfFile(p)
	}
	_, language := p.detectLanguage()
	if wanted == "." && (p.options.App != "" || language != buildrules.Node || p.isApplication()) {
		return p, nil
	}
	members, libraries := p.memberProjects(), map[string]bool{}
	for _, member := range members {
		if member.member == wanted {
			return member, nil
		}
		for name := range member.dependencies {
			libraries[name] = true
		}
	}
	members = slices.DeleteFunc(members, func(m *project) bool {
		pkg := m.readNodePackage()
		return !m.isApplication() || sampleOnly.MatchString(m.member) || (libraries[pkg.Name] && pkg.Scripts["start"] == "")
	})
	if wanted == "." && len(members) <= 1 {
		return append(members, p)[0], nil
	}
	var dirs []string
	for _, member := range members {
		dirs = append(dirs, member.member)
	}
	if started := p.membersInStartScript(members); wanted == "." && len(started) > 1 {
		p.addDecision(`the root's script "start" runs %s in one container; to route another port use %s, or to run only one, %s`,
			strings.Join(started, " and "), p.options.portLabel(), label)
		return p, nil
	}
	message := fmt.Sprintf("choose one of the workspace's applications with %s: %s", label, shortlist.Join(dirs, ", ", 20))
	if dirs == nil {
		message = fmt.Sprintf("%s: %.80q is neither a file of the project nor a member of an npm, pnpm, Yarn or Bun workspace; "+
			"correct it, or launch that directory itself", label, wanted)
	}
	return nil, &schema.LaunchError{Usage: true, Option: schema.OptionApp, Message: message}
}

// chooseOwnerOfFile returns the workspace member that has the chosen file, or root itself.
func chooseOwnerOfFile(root *project) (*project, error) {
	owner := root
	for _, member := range root.memberProjects() {
		if subpath.Within(root.chosenFile, member.member) {
			owner = member
		}
	}
	if LanguageOf(owner.chosenFile) != "" || owner.readDockerfile(owner.chosenFile).Image().Base != "" || dockerfileName.MatchString(owner.chosenFile) {
		return owner, nil
	}
	return nil, &schema.LaunchError{Usage: true, Option: schema.OptionApp, Message: fmt.Sprintf(
		"%s: cannot build from %.80q; name a Dockerfile or a file such as package.json in the project's root, or launch another directory",
		root.options.appLabel(), root.chosenFile)}
}

var packageWord = regexp.MustCompile(`[\w@./-]+`)

// membersInStartScript returns the directories of the members that the root's start script names.
func (p *project) membersInStartScript(members []*project) (dirs []string) {
	words := packageWord.FindAllString(p.readNodePackage().script("start"), -1)
	for _, member := range members {
		selectors := []string{member.member, member.readNodePackage().Name}
		if slices.ContainsFunc(words, func(word string) bool { return slices.Contains(selectors, path.Clean(word)) }) {
			dirs = append(dirs, member.member)
		}
	}
	return dirs
}

// artifactFromTop returns the artifact with paths that are relative to the module's directory.
func (p *project) artifactFromTop() schema.Artifact {
	a := p.artifact
	switch isPlainSite := p.Static && p.Tentative; {
	case p.workspace == nil:
	case p.ownImage: // the lock file is in the root
		a.Dockerfile, a.Context = path.Join(p.member, a.Dockerfile), "."
	case a.Kind == schema.KindImage:
	case a.Language == buildrules.Node, p.Static && !isPlainSite:
		a.Package = p.member
	default:
		a.Path = path.Join(p.member, a.Path)
	}
	return a
}

// EnclosingWorkspace returns the root of the JavaScript workspace that dir is a member of, and dir's path in it. Both are empty if
// dir's repository has no such workspace.
func EnclosingWorkspace(dir string) (root, member string) {
	dir, _ = filepath.Abs(dir) // fails only without a working directory
	repository := buildrules.FindUpwards(dir, ".git")
	for root = dir; root != repository && root != filepath.Dir(root); {
		root, member = filepath.Dir(root), path.Join(filepath.Base(root), member)
		if readWorkspaceAt(root).Has(member) {
			return root, member
		}
	}
	return "", ""
}

func readWorkspaceAt(root string) buildrules.Workspace {
	return buildrules.ReadWorkspace(func(name string) string {
		text, _ := buildrules.ReadFile(filepath.Join(root, name)) // most directories have none
		return textfile.Decode(text)
	})
}

// nodeWorkspaceFiles returns the paths that a member's build may need from its workspace. Not all of them exist.
func nodeWorkspaceFiles(dir string) (files []string) {
	root, _ := EnclosingWorkspace(dir)
	if root == "" {
		return nil
	}
	names := strings.Fields(`package.json package-lock.json pnpm-lock.yaml pnpm-workspace.yaml yarn.lock .yarnrc.yml .npmrc .nvmrc .node-version
		.tool-versions tsconfig.json tsconfig.base.json patches`)
	for _, pattern := range append(names, readWorkspaceAt(root)...) {
		top, _, _ := strings.Cut(path.Clean(pattern), "/")
		matches, _ := filepath.Glob(filepath.Join(root, top)) // an invalid pattern matches nothing
		files = append(files, matches...)
	}
	return files
}
