// Package sopsfile reads the SOPS files that a mesh.json names.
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
}

// Reference returns the text by which a mesh.json names one value.
func Reference(file, key string) string { return file + "#" + key }

// Split is the inverse of [Reference].
func Split(reference string) (file, key string) {
	file, key, _ = strings.Cut(reference, "#")
	return file, key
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
	s := Set{Contents: map[string][]byte{}, digests: map[string]map[string]string{}}
	size := 0
	for _, reference := range listReferences(mesh) {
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
			if s.digests[file], err = digestValues(file, content); err != nil {
				return Set{}, fmt.Errorf("%s: %w", file, err)
			}
		}
		if key != "" && s.Digest(reference) == "" {
			return Set{}, fmt.Errorf("%s has no key %q, which mesh.json names; add it with sops edit", file, key)
		}
	}
	return s, s.checkVariablesDistinct(mesh.Config)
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

func (s Set) checkVariablesDistinct(configs []schema.MeshConfig) error {
	for _, config := range configs {
		places := map[string]string{}
		for name := range config.Plain {
			places[name] = "mesh.json"
		}
		for _, file := range config.Files {
			for _, name := range s.Keys(file) {
				if places[name] != "" {
					return fmt.Errorf("the variable %q of %s is in both %s and %s; delete one of them", name, config.ID(), places[name], file)
				}
				places[name] = file
			}
		}
	}
	return nil
}
