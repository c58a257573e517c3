package langversion

import (
	"fmt"
	"strings"

	"golang.org/x/mod/modfile"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
)

// source is a file that can declare a version.
type source struct {
	file    string
	extract extractor
}

// extractor returns the version or range in a file's text, or "".
type extractor func(text string) (string, error)

// sourcesOf lists a language's sources in order of precedence: the files of version managers, then the ranges of manifests.
func sourcesOf(language string) []source {
	managed := func(others ...source) []source {
		alias := language
		if language == buildrules.Node {
			alias = "nodejs"
		}
		mise := tomlKeys("tools."+language, "tools."+alias)
		return append([]source{
			{"." + language + "-version", versionFile}, {".tool-versions", toolVersions(language, alias)}, {"mise.toml", mise}, {".mise.toml", mise},
		}, others...)
	}
	switch language {
	case buildrules.Node:
		return append([]source{{".nvmrc", versionFile}},
			managed(source{"package.json", jsonKeys("volta.node", "engines.node")}, source{"package.json", devEngine(language)})...)
	case buildrules.Python:
		return managed(source{"runtime.txt", versionFile}, source{"pyproject.toml", tomlKeys("project.requires-python", "tool.poetry.dependencies.python")},
			source{"Pipfile", tomlKeys("requires.python_version", "requires.python_full_version")})
	case buildrules.Go:
		return []source{{"go.work", goDirective}, {"go.mod", goDirective}}
	case buildrules.Rust:
		return append([]source{{"rust-toolchain.toml", rustToolchain}, {"rust-toolchain", rustToolchain}}, managed()...)
	case Ruby:
		return managed(source{"Gemfile", func(text string) (string, error) { return format.ParseGemfile(text).Ruby, nil }})
	case PHP:
		return managed(source{"composer.json", jsonKeys("require.php")})
	case Bun:
		return managed(source{"package.json", bunPackageManager}, source{"package.json", jsonKeys("engines.bun")}, source{"package.json", devEngine(language)})
	case Hugo:
		return managed(source{"netlify.toml", tomlKeys("context.production.environment.HUGO_VERSION", "build.environment.HUGO_VERSION")},
			source{"package.json", jsonKeys("devDependencies.hugo-extended")})
	}
	return nil
}

// wordsByLine returns the words of each line that has any before a comment.
func wordsByLine(text string) (lines [][]string) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 0 {
			lines = append(lines, words)
		}
	}
	return lines
}

func versionFile(text string) (string, error) {
	if lines := wordsByLine(text); lines != nil {
		return lines[0][0], nil
	}
	return "", nil
}

func toolVersions(tool, alias string) extractor {
	return func(text string) (string, error) {
		for _, words := range wordsByLine(text) {
			if len(words) > 1 && (words[0] == tool || words[0] == alias) {
				return words[1], nil
			}
		}
		return "", nil
	}
}

// versionIn returns the version in a decoded value. Of a list, version managers use the first.
func versionIn(value any) string {
	switch v := value.(type) {
	case string:
		return v
	case int64:
		return fmt.Sprint(v)
	case map[string]any:
		return versionIn(v["version"])
	case []any:
		if len(v) > 0 {
			return versionIn(v[0])
		}
	}
	return ""
}

func firstVersion(document any, keyPaths ...string) string {
	for _, keyPath := range keyPaths {
		if version := versionIn(format.Lookup(document, keyPath)); version != "" {
			return version
		}
	}
	return ""
}

func tomlKeys(keyPaths ...string) extractor {
	return func(text string) (string, error) {
		var document any
		err := format.ParseTOML(text, &document)
		return firstVersion(document, keyPaths...), err
	}
}

func jsonDocument(text string) (document any) {
	_ = format.ParseJSON(text, &document) // the package manager reports an invalid file
	return document
}

func jsonKeys(keyPaths ...string) extractor {
	return func(text string) (string, error) { return firstVersion(jsonDocument(text), keyPaths...), nil }
}

func devEngine(name string) extractor {
	return func(text string) (string, error) {
		for _, runtime := range format.Tables(format.Lookup(jsonDocument(text), "devEngines.runtime")) {
			if runtime["name"] == name {
				return versionIn(runtime), nil
			}
		}
		return "", nil
	}
}

func bunPackageManager(text string) (string, error) {
	if version, isBun := strings.CutPrefix(firstVersion(jsonDocument(text), "packageManager"), "bun@"); isBun {
		return versionPattern.FindString(version), nil
	}
	return "", nil
}

// goDirective returns a lower bound, because a newer Go builds older modules.
func goDirective(text string) (string, error) {
	file, _ := modfile.ParseLax("go.mod", []byte(text), nil) // the build reports an invalid file
	if file == nil || file.Go == nil {
		return "", nil
	}
	return ">=" + versionPattern.FindString(file.Go.Version), nil
}

// rustToolchain reads TOML, or the older form that has only the channel.
func rustToolchain(text string) (string, error) {
	if strings.ContainsAny(text, "=[") {
		return tomlKeys("toolchain.channel")(text)
	}
	return versionFile(text)
}

// rustVersion returns the oldest Rust that a crate or its workspace supports, as a lower bound.
func rustVersion(text string) (string, error) {
	version, err := tomlKeys("package.rust-version", "workspace.package.rust-version")(text)
	if version == "" {
		return "", err
	}
	return ">=" + version, nil
}

// lockedPHPRanges returns the range of each package in a composer.lock. Composer installs nothing unless PHP is in all of them.
func lockedPHPRanges(text string) (ranges []versionRange) {
	var lock format.ComposerLock
	_ = format.ParseJSON(text, &lock) // Composer reports an invalid file
	if format.Lookup(lock.Overrides, PHP) != nil {
		return nil
	}
	seen := map[string]bool{}
	for _, locked := range lock.Packages {
		written := locked.Require[PHP]
		if parsed := parseRanges(PHP, written); parsed != nil && !seen[written] && len(ranges) < maxLockedRanges {
			seen[written] = true
			ranges = append(ranges, parsed)
		}
	}
	return ranges
}

// maxLockedRanges bounds the work of [Declared.Choose], which is quadratic.
const maxLockedRanges = 200
