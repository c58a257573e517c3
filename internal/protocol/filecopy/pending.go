package filecopy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
)

// pendingFile is a file that does not have its name yet.
type pendingFile struct {
	*os.File
	root    *os.Root
	name    string
	unnamed bool // otherwise it has its temporary name
}

// temporaryName depends only on the name, so that a repeated copy deletes what a killed one has left.
func (p *pendingFile) temporaryName() string {
	return path.Join(path.Dir(p.name), fmt.Sprintf(".mesh-cp-%.8x", sha256.Sum256([]byte(path.Base(p.name)))))
}

func createPending(root *os.Root, name string) (_ *pendingFile, err error) {
	p := &pendingFile{root: root, name: name}
	_ = root.Remove(p.temporaryName()) // if it stays, creating it fails
	if p.File, p.unnamed = createUnnamed(root, path.Dir(name)); !p.unnamed {
		p.File, err = root.OpenFile(p.temporaryName(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	}
	return p, err
}

// publish gives the file its name. Without replace, it fails if another file has taken the name meanwhile.
func (p *pendingFile) publish(replace bool) error {
	switch {
	case p.unnamed && !replace:
		return errors.Join(linkUnnamed(p.File, p.root, p.name), p.Close())
	case p.unnamed:
		if err := linkUnnamed(p.File, p.root, p.temporaryName()); err != nil {
			return err
		}
		p.unnamed = false
	case !replace:
		if _, err := p.root.Lstat(p.name); err == nil {
			return fs.ErrExist
		}
	}
	if err := p.Close(); err != nil {
		return err
	}
	return p.root.Rename(p.temporaryName(), p.name)
}

// discard deletes the file, unless it has been published.
func (p *pendingFile) discard() {
	if p.Close(); !p.unnamed {
		_ = p.root.Remove(p.temporaryName())
	}
}
