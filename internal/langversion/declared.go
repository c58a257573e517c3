// Package langversion reads the language version that a project declares, and chooses an image tag for it. A launch's plan and
// each later build use the same rules.
package langversion

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/internal/buildrules"
)

// The tools that only a generated Dockerfile uses. Package buildrules names the others.
const (
	Ruby = "ruby"
	PHP  = "php"
	Bun  = "bun"
	Hugo = "hugo"
)

// Default returns the version for a new module whose project declares none, or "" if the builder decides.
func Default(language string) string {
	return map[string]string{buildrules.Node: "24", buildrules.Python: "3.13", Ruby: "3.4", PHP: "8.4", Bun: "1", Hugo: "0.164.0"}[language]
}

// Image returns the official image of a language's version.
func Image(language, version string) string {
	if language == buildrules.Go {
		language = "golang"
	}
	return "docker.io/library/" + language + ":" + version
}

// source is a file that can declare a version.
type source struct {
	file    string
	extract func(text string) string
}

// line extracts the first group of a pattern that starts a line.
func line(file, pattern string) source {
	return source{file, func(text string) string {
		if m := regexp.MustCompile(`(?m)^[ \t]*` + pattern).FindStringSubmatch(text); m != nil {
			return m[1]
		}
		return ""
	}}
}

func versionFile(file string) source { return line(file, `(?:python-|ruby-)?([^#\s]+)`) }

func tomlKey(file, key string) source { return line(file, key+` *= *["']([^"'\n]+)`) }

func jsonKey(file string, keys ...string) source {
	return source{file, func(text string) string {
		var value any
		_ = json.Unmarshal([]byte(text), &value) // the build reports an invalid file
		for _, key := range keys {
			object, _ := value.(map[string]any)
			value = object[key]
		}
		found, _ := value.(string)
		return found
	}}
}

// sourcesOf lists a language's sources in order of precedence: the files of version managers, then the ranges of manifests.
func sourcesOf(language string) []source {
	managed := func(tool string, others ...source) []source {
		return append([]source{
			versionFile("." + language + "-version"), line(".tool-versions", tool+`[ \t]+(?:extended[_-])?(\S+)`), tomlKey("mise.toml", tool), tomlKey(".mise.toml", tool),
		}, others...)
	}
	switch language {
	case buildrules.Node:
		return append([]source{versionFile(".nvmrc")},
			managed("node(?:js)?", jsonKey("package.json", "volta", "node"), jsonKey("package.json", "engines", "node"))...)
	case buildrules.Python:
		return managed(language, versionFile("runtime.txt"), tomlKey("pyproject.toml", "requires-python"), tomlKey("pyproject.toml", "python"),
			tomlKey("Pipfile", "python_version"))
	case buildrules.Go:
		return []source{line("go.work", `go +(\d[\d.]*)`), line("go.mod", `go +(\d[\d.]*)`)}
	case buildrules.Rust:
		return append([]source{tomlKey("rust-toolchain.toml", "channel"), tomlKey("rust-toolchain", "channel"), line("rust-toolchain", `([\w.-]+)\s*$`)},
			managed(language)...)
	case Ruby:
		return managed(language, line("Gemfile", `ruby[ (]+((?:["'][^"'\n]+["'],? *)+)`))
	case PHP:
		return managed(language, jsonKey("composer.json", "require", "php"))
	case Bun:
		return managed(language, line("package.json", `.*"packageManager" *: *"bun@([\d.]+)`), jsonKey("package.json", "engines", "bun"))
	case Hugo:
		return managed(language, tomlKey("netlify.toml", "HUGO_VERSION"), jsonKey("package.json", "devDependencies", "hugo-extended"))
	}
	return nil
}

// aliases maps the names that version managers accept to ranges.
var aliases = map[string]string{
	"lts/*": "*", "lts": "*", "node": "*", "stable": "*", "latest": "*", "system": "*",
	"lts/erbium": "12", "lts/fermium": "14", "lts/gallium": "16", "lts/hydrogen": "18", "lts/iron": "20", "lts/jod": "22", "lts/krypton": "24",
}

// Read returns the first declaration in dir or, failing that, in its parents. read takes a relative, slash-separated path, and
// returns "" for a missing file.
func Read(language, dir string, read func(name string) string) (Declared, error) {
	for dir = path.Clean(dir); ; dir = path.Dir(dir) {
		for _, s := range sourcesOf(language) {
			file := path.Join(dir, s.file)
			text := strings.TrimSpace(s.extract(strings.TrimPrefix(read(file), "\ufeff")))
			if text == "" {
				continue
			}
			if language == buildrules.Go { // a newer Go builds older modules
				text = ">=" + text
			}
			ranges := parseRanges(language, cmp.Or(aliases[strings.ToLower(text)], text))
			if ranges == nil {
				return Declared{}, fmt.Errorf("%s: no %s image has the version %.40q; write a version number there, or add a Dockerfile", file, language, text)
			}
			return Declared{File: file, language: language, ranges: ranges}, nil
		}
		if dir == path.Dir(dir) {
			return Declared{}, nil
		}
	}
}
