// Package sopsfile recognises and reads files that are encrypted with SOPS.
//
// SOPS encrypts values and leaves their names readable. The catalogue and the controller can therefore list a file's values,
// and notice which have changed, without a key. Only the CLI decrypts, by running the user's own sops.
package sopsfile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// MaxBytes limits the total size of the files of one mesh.json.
const MaxBytes = 2 << 20

// Set holds the files of a mesh.json, by name.
type Set struct {
	Contents map[string][]byte
	digests  map[string]map[string]string // of the encrypted values, by key
	formats  map[string]string            // of the env files for which mesh.json selects one
	named    []string                     // see [listReferences]
}

// Reference returns the text by which a mesh.json names one value.
func Reference(file, key string) string { return file + "#" + key }

// Split is the inverse of [Reference].
func Split(reference string) (file, key string) {
	file, key, _ = strings.Cut(reference, "#")
	return file, key
}

// Request returns the text by which the controller asks the CLI for a value. It includes the file's selected format, so that a
// CLI that predates formats finds no such value, instead of sending the literal one.
func Request(file, key, format string) string {
	if format == "" {
		return Reference(file, key)
	}
	return Reference(file, key) + "#" + format
}

// RequestFor returns the [Request] for a reference.
func (s Set) RequestFor(reference string) string {
	file, key := Split(reference)
	return Request(file, key, s.formats[file])
}

// Requests returns the set of the requests for all values that the mesh.json uses.
func (s Set) Requests() map[string]bool {
	requests := map[string]bool{}
	for _, reference := range s.named {
		if _, key := Split(reference); key != "" {
			requests[s.RequestFor(reference)] = true
			continue
		}
		for key := range s.digests[reference] {
			requests[s.RequestFor(Reference(reference, key))] = true
		}
	}
	return requests
}

// Keys returns the sorted names of a file's values.
func (s Set) Keys(file string) []string { return slices.Sorted(maps.Keys(s.digests[file])) }

// Digest identifies the ciphertext of a value. It is empty if there is no such value.
func (s Set) Digest(reference string) string {
	file, key := Split(reference)
	return s.digests[file][key]
}

// Load reads the files that mesh names, and checks that they are encrypted and have the values that it refers to.
func Load(mesh *schema.Mesh, read func(name string) ([]byte, error)) (Set, error) {
	s := Set{Contents: map[string][]byte{}, digests: map[string]map[string]string{}, formats: map[string]string{}, named: listReferences(mesh)}
	for _, entry := range mesh.EnvFiles {
		s.formats[entry.File] = entry.Format
	}
	size := 0
	for _, reference := range s.named {
		file, key := Split(reference)
		if s.Contents[file] == nil {
			content, err := read(file)
			if err != nil {
				return Set{}, fmt.Errorf("read %s, which mesh.json names: %w", file, err)
			}
			size += len(content)
			if size > MaxBytes {
				return Set{}, fmt.Errorf("%s: the encrypted files exceed %d MiB in total", file, MaxBytes>>20)
			}
			s.Contents[file] = content
			if s.digests[file], err = digestValues(file, content, s.formats[file]); err != nil {
				return Set{}, fmt.Errorf("%s: %w", file, err)
			}
		}
		if key != "" && s.Digest(reference) == "" {
			return Set{}, fmt.Errorf("%s has no key %q, which mesh.json names; add it with sops edit", file, key)
		}
	}
	for _, entry := range mesh.EnvFiles {
		if s.Contents[entry.File] == nil || formatOf(entry.File) != formatDotenv {
			return Set{}, fmt.Errorf(`%s is in "env-files", but is not an env file that mesh.json uses; correct its name, or delete the entry`, entry.File)
		}
	}
	return s, s.checkVariables(mesh.Config)
}

// digestValues returns the digest of each encrypted value. In the Compose format a value can refer to earlier lines, so its
// digest covers those too.
func digestValues(name string, content []byte, format string) (map[string]string, error) {
	d, err := parse(name, content)
	if err != nil {
		return nil, err
	}
	digests := map[string]string{}
	earlier := format
	for _, e := range d.entries {
		text, _ := e.value.(string)
		if format == schema.EnvFileCompose {
			text = earlier + "\n" + e.key + "=" + text
		}
		digests[e.key] = schema.Digest([]byte(text))
		earlier = digests[e.key]
	}
	return digests, nil
}

// ListFiles returns the set of the files whose values mesh uses.
func ListFiles(mesh *schema.Mesh) map[string]bool {
	files := map[string]bool{}
	for _, reference := range listReferences(mesh) {
		file, _ := Split(reference)
		files[file] = true
	}
	return files
}

// listReferences returns the values and the whole files that mesh names.
func listReferences(mesh *schema.Mesh) (references []string) {
	for _, config := range mesh.Config {
		references = append(references, config.Files...)
	}
	for _, secret := range mesh.Secrets {
		references = append(references, secret.From)
	}
	for _, password := range mesh.Passwords {
		references = append(references, password.From)
	}
	for _, webhook := range mesh.Webhooks {
		references = append(references, webhook.URLFrom, webhook.TokenFrom, webhook.SecretFrom)
	}
	return slices.DeleteFunc(references, func(reference string) bool { return reference == "" })
}

// checkVariables checks that the keys of each config's files are valid and distinct names.
func (s Set) checkVariables(configs []schema.MeshConfig) error {
	for _, config := range configs {
		places := map[string]string{}
		for name := range config.Plain {
			places[name] = "mesh.json"
		}
		for _, file := range config.Files {
			for _, name := range s.Keys(file) {
				if !variableName.MatchString(name) {
					return fmt.Errorf("%s: %w", file, invalidNameError(name))
				}
				if places[name] != "" {
					return fmt.Errorf("the variable %q of %s is in both %s and %s; delete one of them", name, config.ID(), places[name], file)
				}
				places[name] = file
			}
		}
	}
	return nil
}
