package worktree

import (
	"net/url"
	"path"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/git/giturl"
)

// OriginOf identifies a file in every clone of its repository, as in forge.example/shop/mesh.json. It returns "" unless the file is in a
// checkout that has the remote "origin".
func OriginOf(file string) string {
	absolute, err := filepath.Abs(file)
	if err != nil {
		return ""
	}
	checkout, inGit := openWithLibrary(filepath.Dir(absolute)).(gitLibrary)
	if !inGit {
		return ""
	}
	config, err := checkout.Config()
	if err != nil {
		return ""
	}
	address := config.Raw.Section("remote").Subsection("origin").Option("url")
	if withUser, err := url.Parse(address); err == nil && withUser.User != nil { // a CI job clones with its token
		withUser.User = nil
		address = withUser.String()
	}
	remote, err := giturl.Parse(address)
	if err != nil {
		return ""
	}
	return remote.Key() + "/" + path.Join(checkout.dir, filepath.Base(absolute))
}
