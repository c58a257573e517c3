package scaffold

import (
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
)

// installer writes the instructions that install a project's dependencies in a generated Dockerfile.
type installer struct {
	app     fileTree
	root    fileTree // of the application's workspace, or else the same as app
	usesBun bool
}

func newInstaller(p *project) installer {
	return installer{app: p.fileTree, root: p.top().fileTree, usesBun: p.usesBun()}
}

// installation holds the instructions that install a project's packages, on either side of the one that copies its source.
type installation struct{ before, after []string }

// installFrom runs an instruction with only the files that the patterns match, or with the whole source if it needs that.
func installFrom(patterns []string, destination, run string, needsSource bool) installation {
	if needsSource {
		return installation{after: []string{run}}
	}
	return installation{before: []string{
		"# The packages are installed again only when one of these changes. Add any other file that the installation reads.",
		"COPY --parents " + strings.Join(patterns, " ") + " " + destination, run,
	}}
}

// optional returns a pattern for a path that need not exist, now or in a later commit.
func optional(name string) string {
	if strings.Contains(name, "*") {
		return name
	}
	return name + "*"
}

// runWithCache returns an instruction whose downloads in dirs outlast a change of the lock file.
func runWithCache(command string, dirs ...string) string {
	run := "RUN "
	for _, dir := range dirs {
		run += "--mount=type=cache,target=" + dir + " "
	}
	return run + command
}

const (
	npmCache = "/root/.npm"
	bunCache = "/root/.bun/install/cache"
)

// nodeInstallInstruction runs the project's package manager, which npm installs first. It also returns the manager's name.
func (i installer) nodeInstallInstruction() (instruction, manager string) {
	pkg := i.app.readNodePackage()
	named, version := pkg.Manager()
	if named != "pnpm" {
		version = ""
	}
	pnpm := "npm install -g 'pnpm@" + buildrules.PnpmVersion(version, i.app.readFileStart("pnpm-lock.yaml"), "10") + "' && pnpm install"
	switch {
	case i.app.hasFile("package-lock.json"):
		return runWithCache("npm ci --include=dev", npmCache), "npm"
	case pkg.PackageManager != "" && (named == "pnpm" || named == "yarn"):
		return runWithCache("npm install -g --force corepack && "+named+" install", npmCache), named
	case i.app.hasFile("pnpm-lock.yaml"):
		return runWithCache(pnpm+" --frozen-lockfile", npmCache), "pnpm"
	case i.app.hasFile("yarn.lock"):
		return runWithCache("npm install -g --force yarn && yarn install --frozen-lockfile", npmCache), "yarn"
	case i.usesBun:
		return runWithCache("npm install -g bun && bun install", npmCache, bunCache), "bun"
	case named == "pnpm":
		return runWithCache(pnpm, npmCache), "pnpm"
	}
	return runWithCache("npm install --include=dev", npmCache), "npm"
}

// installWithNPM installs the packages of package.json, if there is one, on an image with npm.
func (i installer) installWithNPM(destination string) installation {
	if !i.app.hasFile("package.json") {
		return installation{}
	}
	run, _ := i.nodeInstallInstruction()
	return i.installNodePackages(destination, run)
}

// installWithBun installs them on an image with Bun.
func (i installer) installWithBun(destination string) installation {
	run := runWithCache("bun install", bunCache)
	if i.root.glob("bun.lock*") != nil {
		run += " --frozen-lockfile"
	}
	return i.installNodePackages(destination, run)
}

// installNodePackages places the instruction run. destination is the project's directory in the image.
func (i installer) installNodePackages(destination, run string) installation {
	inputs := buildrules.ReadNodeInputs(i.root.fileNames(), i.root.readFileStart)
	patterns := []string{"package*.json", ".*rc"}
	for _, name := range inputs.Paths {
		switch {
		case strings.HasSuffix(name, "/package.json"):
			patterns = append(patterns, "**/package.json") // also of the members that are added later
		case !slices.Contains(i.root.glob(patterns[:2]...), name):
			patterns = append(patterns, optional(name))
		}
	}
	slices.Sort(patterns)
	// Without a lock file, the draft cannot tell which one a later commit adds.
	isLocked := i.root.glob("package-lock.json", "npm-shrinkwrap.json", "pnpm-lock.yaml", "yarn.lock", "bun.lock*") != nil
	if !isLocked {
		patterns = append(patterns, "*lock*")
	}
	needsSource := inputs.NeedsSource() || !buildrules.CanCopyByName(inputs.Paths) || i.root.hasLink(inputs.Paths...)
	return installFrom(slices.Compact(patterns), destination, run, needsSource)
}

var (
	gemInputs = []string{"Gemfile*", ".ruby-version*", ".tool-versions*", ".bundle*", "vendor/cache*"}
	// readsFiles matches the words with which a Gemfile, which is a program, can read the project's other files.
	readsFiles      = regexp.MustCompile(`(^|[^\w"'/-])(gemspec|path|file|eval_gemfile|require_relative|load|File|Dir|IO|Pathname)\b|require\W+\./`)
	rubyVersionLine = regexp.MustCompile(`(?m)^\s*ruby\b.*["'](\.ruby-version|\.tool-versions)["'].*$`)
)

// installGems also returns the instruction that copies the source. It adds Puma, unless the project has a server.
func (i installer) installGems(hasServer bool) (_ installation, copySource string) {
	command := "bundle add puma"
	switch {
	case !i.app.hasFile("Gemfile"):
		command = "bundle init && bundle add rack puma"
	case hasServer:
		command = "bundle install"
	}
	gemfile := commentLine.ReplaceAllString(i.app.readFileStart("Gemfile"), "")
	needsSource := readsFiles.MatchString(rubyVersionLine.ReplaceAllString(gemfile, "")) || i.app.hasLink(gemInputs...)
	gems := installFrom(gemInputs, "./", runWithCache("BUNDLE_GLOBAL_GEM_CACHE=true "+command, "/root/.bundle/cache"), needsSource)
	if needsSource {
		return gems, "COPY . ."
	}
	return gems, "COPY --exclude=Gemfile --exclude=Gemfile.lock . ." // Bundler may have changed them
}

// installComposerPackages leaves the autoloader and the project's scripts until the source is there.
func (i installer) installComposerPackages() installation {
	if !i.app.hasFile("composer.json") {
		return installation{}
	}
	install := runWithCache("COMPOSER_ALLOW_SUPERUSER=1 COMPOSER_CACHE_DIR=/cache composer install --no-dev --no-interaction", "/cache")
	var packages installation
	if !i.composerNeedsSource() {
		packages = installFrom([]string{"composer.*", "symfony.lock*", "auth.json*"}, "./", install+" --no-scripts --no-autoloader", false)
	}
	packages.before = slices.Insert(packages.before, 0, "COPY --from=docker.io/library/composer:2 /usr/bin/composer /usr/local/bin/")
	packages.after = []string{install + " --optimize-autoloader"}
	return packages
}

// composerSourceSetting matches the local repositories of composer.json, and the scripts that run while packages are installed.
var composerSourceSetting = regexp.MustCompile(`"type"\s*:\s*"(path|artifact)"|"url"\s*:\s*"[^":]*"|"(pre-install-cmd|(pre|post)-package-install)"`)

// composerNeedsSource reports whether Composer reads other files to download the packages. A plugin, such as one that applies
// patches, has its settings in "extra".
func (i installer) composerNeedsSource() bool {
	text := i.app.readFileStart("composer.json")
	var manifest struct{ Extra map[string]any }
	_ = format.ParseJSON(text, &manifest) // Composer reports an invalid file
	for name := range manifest.Extra {
		if !slices.Contains([]string{"laravel", "symfony", "branch-alias"}, name) {
			return true
		}
	}
	return composerSourceSetting.MatchString(text) || i.app.hasFile("vendor/autoload.php") || i.app.hasLink("composer.*")
}
