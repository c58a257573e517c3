package plan

import (
	"cmp"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/langversion"
	"github.com/mesh-control/mesh/internal/textfile"
)

// LanguageVersion returns the image tag for the version that a bundle's project declares, and a function that reports whether
// another toolchain's version suits it too.
func (m Module) LanguageVersion(name, language string) (tag string, allows func(version string) bool, _ error) {
	a := m.Artifacts[name]
	dir, err := m.resolveArtifactPath(name, "path", a.Path)
	if err != nil {
		return "", nil, err
	}
	declared, err := langversion.Read(language, joinRepoPath(dir, a.Package), m.readOptionalInput)
	// A version without an official image can come from the base, as with PyPy, or from rustup, as with nightly Rust.
	if err != nil && a.DefaultVersion == "" && (a.Base != "" || language == compile.Rust) {
		return "", langversion.Declared{}.Allows, nil
	}
	if err != nil {
		return "", nil, fault.Failed(ReasonLanguage, "", "%w", err)
	}
	if tag = declared.Choose(cmp.Or(a.DefaultVersion, langversion.Default(language))); tag == "" && declared.File != "" {
		return "", nil, fault.Failed(ReasonLanguage, "correct the range", "%s: no %s version is in the declared range", declared.File, language)
	}
	return tag, declared.Allows, nil
}

// readOptionalInput returns the decoded text of a file that the build may read, or "".
func (m Module) readOptionalInput(name string) string {
	if !m.isOrContainsBuildInput(name) || !m.Files.Exists(name) {
		return ""
	}
	text, _ := m.readFileFollowingSymlinks(name) // packing the source reports an unreadable file
	return textfile.Decode(text)
}
