// Package langversion reads the language version that a project declares, and chooses an image tag for it. A launch's plan and
// each later build use the same rules.
package langversion

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/textfile"
)

// The tools that only a generated Dockerfile uses. Package buildrules names the others.
const (
	Ruby = "ruby"
	PHP  = "php"
	Bun  = "bun"
	Hugo = "hugo"
)

// Default returns the version for a new module whose project declares none, or "" if the builder decides. The launch stores its
// choice, so a change here affects no existing module.
func Default(language string) string {
	return map[string]string{
		buildrules.Node: "26", buildrules.Python: "3.15", buildrules.Rust: "1.101", Ruby: "4.1", PHP: "8.6", Bun: "1", Hugo: "0.164.0",
	}[language]
}

// Image returns the official image of a language's version.
func Image(language, version string) string {
	if language == buildrules.Go {
		language = "golang"
	}
	return "docker.io/library/" + language + ":" + version
}

// HasImage reports whether a version was published as an image. Hugo's images start at [OldestHugo].
func HasImage(language, version string) bool {
	return language != Hugo || !IsOlder(version, OldestHugo)
}

// OldestHugo is the first release of Hugo with an official image.
const OldestHugo = "0.132"

// IsExpired reports whether the image of a version is based on Debian 11 or older, whose support has ended. It knows only the
// languages whose generated Dockerfiles install Debian packages.
func IsExpired(language, version string) bool {
	return IsOlder(version, map[string]string{PHP: "8.1", Ruby: "3.1"}[language])
}

// IsOlder reports whether a version precedes another.
func IsOlder(version, other string) bool {
	return slices.Compare(parseVersion(version), parseVersion(other)) < 0
}

// versionPrefix matches the words that version managers allow before a number.
var versionPrefix = regexp.MustCompile(`^(python-|ruby-|extended[_-]|prefix:)`)

// aliases maps the names that version managers accept to ranges.
var aliases = map[string]string{
	"lts/*": "*", "lts": "*", "node": "*", "stable": "*", "latest": "*", "system": "*",
	"lts/erbium": "12", "lts/fermium": "14", "lts/gallium": "16", "lts/hydrogen": "18", "lts/iron": "20", "lts/jod": "22", "lts/krypton": "24",
	"lts/lithium": "26",
}

// Read returns the first declaration in dir or, failing that, in its parents. read takes a relative, slash-separated path, and
// returns "" for a missing file.
func Read(language, dir string, read func(name string) string) (Declared, error) {
	decode := func(name string) string { return textfile.Decode([]byte(read(name))) }
	declared, err := readDeclaration(language, dir, sourcesOf(language), decode)
	if err != nil {
		return Declared{}, err
	}
	if language == buildrules.Rust && declared.File == "" { // a crate's minimum must not hide the toolchain file of its workspace
		return readDeclaration(language, dir, []source{{"Cargo.toml", rustVersion}}, decode)
	}
	if language != PHP {
		return declared, nil
	}
	lock := path.Join(dir, "composer.lock")
	if locked := lockedPHPRanges(decode(lock)); locked != nil {
		declared.File = strings.TrimPrefix(declared.File+" and "+lock, " and ")
		declared.ranges = append(declared.ranges, locked...)
	}
	return declared, nil
}

func readDeclaration(language, dir string, sources []source, read func(name string) string) (Declared, error) {
	for dir = path.Clean(dir); ; dir = path.Dir(dir) {
		for _, s := range sources {
			file := path.Join(dir, s.file)
			text, err := s.extract(read(file))
			if err != nil {
				return Declared{}, fmt.Errorf("read the %s version from %s: %w; correct the file", language, file, err)
			}
			text = versionPrefix.ReplaceAllString(strings.TrimSpace(text), "")
			if text == "" {
				continue
			}
			parsed := parseRanges(language, cmp.Or(aliases[strings.ToLower(text)], text))
			if parsed == nil {
				return Declared{}, fmt.Errorf("%s: no %s image has the version %.40q; write a version number there, or add a Dockerfile", file, language, text)
			}
			return Declared{File: file, language: language, ranges: []versionRange{parsed}}, nil
		}
		if dir == path.Dir(dir) {
			return Declared{language: language}, nil
		}
	}
}
