package scaffold

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/schema"
)

// nodePackage is the part of package.json that shows what kind of project it is.
type nodePackage struct {
	format.PackageJSON
	Module string // Bun's entry file
}

var scriptCall = regexp.MustCompile(`\b(?:npm|pnpm|yarn|run-[sp]|npm-run-all) +(?:run +)?([\w:.-]+)`)

// script returns a script's text, followed by that of the scripts it calls.
func (n nodePackage) script(name string) string {
	names, texts := []string{name}, []string{}
	for i := 0; i < len(names); i++ {
		texts = append(texts, n.Scripts[names[i]])
		for _, m := range scriptCall.FindAllStringSubmatch(texts[i], -1) {
			if !slices.Contains(names, m[1]) {
				names = append(names, m[1])
			}
		}
	}
	return strings.TrimSpace(strings.Join(texts, "\n"))
}

var (
	// watchedFile matches a development script that restarts a program, and captures the program's file.
	watchedFile = regexp.MustCompile(`\b(?:bun|nodemon|node|node-dev|tsx|ts-node|ts-node-dev|tsnd)\b[^&|;\n]* (?:\./)?([\w/.-]+\.[cm]?[jt]s)\b`)
	tscOutDir   = regexp.MustCompile(`(?m)^[^/\n]*"outDir" *: *"([\w./-]+)"`)
)

// commandFromDevScript returns the start command of a project that has only a "dev" script, or "".
func (p *project) commandFromDevScript(pkg nodePackage) string {
	hasMain := pkg.Main != "" && (p.hasFile(path.Clean(pkg.Main)) || pkg.Scripts["build"] != "")
	if pkg.Scripts["start"] != "" || pkg.Bin != nil || hasMain || p.glob("index.js", "server.js") != nil {
		return ""
	}
	m := watchedFile.FindStringSubmatch(pkg.script("dev"))
	if m == nil || !p.hasFile(m[1]) {
		return ""
	}
	file, outDir := m[1], tscOutDir.FindStringSubmatch(p.readFileStart("tsconfig.json"))
	switch {
	case strings.HasSuffix(file, "js"):
		return "node " + file
	case outDir != nil && strings.Contains(pkg.script("build"), "tsc"):
		return "node " + path.Join(outDir[1], strings.TrimSuffix(strings.TrimPrefix(file, "src/"), "ts")+"js")
	case pkg.Dependencies["tsx"] != "":
		return "tsx " + file
	}
	return ""
}

// developmentServer matches the start scripts that compile or preview a project, on loopback or with development packages.
var developmentServer = regexp.MustCompile(`(?m)\b(next|nux[ti]|astro|vite|remix|react-router) (dev|preview)\b|^(next|vite)$|\bnest start\b`)

// nodeStartCommand returns a framework's start command, or "" if the script "start" is suitable.
func (p *project) nodeStartCommand(pkg nodePackage) string {
	switch start := pkg.script("start"); {
	case p.framework.start == "", pkg.Scripts["build"] == "", start != "" && !developmentServer.MatchString(start):
		return ""
	case pkg.Scripts["start:prod"] != "":
		return "npm run start:prod"
	}
	return p.framework.start
}

// nxStartCommand returns the command that runs the built server of a project whose script "start" is Nx's development server.
func (p *project) nxStartCommand(pkg nodePackage) string {
	var nx struct {
		Targets map[string]struct {
			Executor string
			Options  struct{ OutputPath, OutputFileName string }
		}
	}
	_ = format.ParseJSON(p.readFileStart("project.json"), &nx) // the build reports an invalid file
	built := nx.Targets["build"].Options
	if !strings.HasPrefix(pkg.Scripts["start"], "nx serve") || !strings.HasSuffix(nx.Targets["serve"].Executor, "/js:node") || built.OutputPath == "" {
		return ""
	}
	return "node " + path.Join(built.OutputPath, cmp.Or(built.OutputFileName, "main.js"))
}

// enableBuildVariables lets a build read the config if it has a build script, or a Dockerfile that declares a public variable.
// A Node bundle needs neither, because it runs a build script that is added later.
func (p *project) enableBuildVariables() {
	declares := p.ownImage && slices.ContainsFunc(p.readDockerfile(p.From).ArgNames(), buildrules.IsPublicVariable)
	runsScripts := p.artifact.Kind == schema.KindImage || p.Static
	if declares || p.artifact.Language == buildrules.Node || (runsScripts && p.readNodePackage().Scripts["build"] != "") {
		p.Module.BuildVariables = []string{}
	}
}
