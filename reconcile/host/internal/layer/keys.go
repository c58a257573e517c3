package layer

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

var (
	// keyNames match whole words, so that tokenizer.json and the files of /opt/keycloak are no keys.
	keyNames = regexp.MustCompile(`(?i)(/|[._-])(secret|private|priv|master|api|app|host)?` +
		`(keys?|key(file|ring|store)|secrets?|token|salt|pepper|credentials?)([._-][^/]*)?$|` +
		`/\.?(keys|secrets)/[^/]+$|\.(pem|jks|p12|pfx|env)$|/\.env\.[^/]+$|/id_(rsa|ecdsa|ed25519)$`)
	// certificateNames are public, and matter only beside a key.
	certificateNames = regexp.MustCompile(`(?i)(\.(crt|cer|csr|pub)|[/._-](ca|(ca)?certs?|certificate|(full)?chain|bundle|public|pubkey)\.pem)$`)
	// certificateTrees have a TLS key and its certificate in different directories. An entrypoint must find both or neither.
	certificateTrees = regexp.MustCompile(`^/etc/(ssl|pki)/`)
	assetNames       = regexp.MustCompile(`(?i)\.([cm]?js|css|map|html?|md|svg|png|jpe?g|gif|ico|webp|woff2?|ttf|gz|br|mo|class)$`)
)

const (
	maxKeyBytes = 64 << 10
	// maxKeyFiles is the number of files in a directory that is carried for its key. A larger one is probably generated code.
	maxKeyFiles = 16
	// maxPossibleKeys bounds the result of [Survey.FindPossibleKeys].
	maxPossibleKeys = 5
)

func hasKeyName(c engine.Change) bool {
	return keyNames.MatchString(c.Path) && !isCertificate(c) && !certificateTrees.MatchString(c.Path)
}

func isCertificate(c engine.Change) bool { return certificateNames.MatchString(c.Path) }

// mayBeKey reports whether a file is a small one from the start-up that the image lacks.
func (s Survey) mayBeKey(c engine.Change, installed time.Time) bool {
	isSmallAndNew := c.Added && c.Size <= maxKeyBytes && s.Startup.explains(c, s.Started)
	hasOtherUse := assetNames.MatchString(c.Path) || suggestsDatabase(c.Path) || s.isFromPackage(c, installed)
	return isSmallAndNew && !hasOtherUse && written.CheckKeepable(c.Path) == nil
}

// FindKeys returns the generated keys outside the given data: the start-up's files with a key's name, and the certificates beside
// them. If the start-up has also created a key's directory, the result is that directory, so that it retains its owner.
//
// A container that has never served may have failed because of what it wrote, so it passes on only the keys that it inherited.
func (s Survey) FindKeys(data []written.Path) (keys []written.Path) {
	isCandidate := func(c engine.Change) bool { return c.Added && s.Startup.explains(c, s.Started) && hasKeyName(c) }
	if !slices.ContainsFunc(s.Changes, isCandidate) { // saves classifying every file again
		return nil
	}
	groups := s.groupByAddedDirectory()
	hasKey := map[string]bool{} // by the directory that contains a group
	for name, files := range groups {
		if slices.ContainsFunc(files, hasKeyName) {
			hasKey[path.Dir(name)] = true
		}
	}
	installed := s.lastInstallation()
	isOther := func(c engine.Change) bool { return !s.mayBeKey(c, installed) }
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		files := groups[name]
		isBesideKey := hasKey[path.Dir(name)] && files[0].Path == name && isCertificate(files[0])
		switch {
		case !isBesideKey && !slices.ContainsFunc(files, hasKeyName):
		case len(files) > maxKeyFiles, slices.ContainsFunc(files, isOther), written.Covers(written.Names(data), name):
		case s.Served, written.Covers(s.Startup.Inherited, name):
			size := Selection{Files: files}.Bytes()
			keys = append(keys, written.Path{Path: name, Files: len(files), Bytes: size, Startup: true})
		}
	}
	return keys
}

// groupByAddedDirectory lists the ordinary files by the outermost directory that the container has created. Any other file is
// a group of its own.
func (s Survey) groupByAddedDirectory() map[string][]engine.Change {
	names := Names{}
	added := map[string]bool{}
	for _, c := range s.Changes {
		if c.Mode.IsDir() && c.Added && !sharedDirectory.MatchString(c.Path) && names.ofDirectory(c.Path, s.WorkingDir) == ordinary {
			added[c.Path] = true
		}
	}
	groups := map[string][]engine.Change{}
	for _, c := range s.Changes {
		if s.isOrdinaryFile(names, c) {
			name, _ := mountdata.Outermost(c.Path, func(name string) bool { return name == c.Path || added[name] })
			groups[name] = append(groups[name], c)
		}
	}
	return groups
}

// FindPossibleKeys returns other small files from the start-up, outside the known paths and starting with the most likely.
func (s Survey) FindPossibleKeys(known []written.Path) []written.Path {
	names := Names{}
	covered := written.Names(known)
	installed := s.lastInstallation()
	var likely, others []written.Path
	for _, c := range s.Changes {
		key := written.Path{Path: c.Path, Files: 1, Bytes: c.Size, Startup: true}
		switch {
		case !s.isOrdinaryFile(names, c), !s.mayBeKey(c, installed), written.Covers(covered, c.Path):
		case keyNames.MatchString(c.Path):
			likely = append(likely, key)
		default:
			others = append(others, key)
		}
	}
	keys := slices.Concat(likely, others)
	return keys[:min(len(keys), maxPossibleKeys)]
}
