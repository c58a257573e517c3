package registry

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// LayoutDifference describes the first difference between the images in two OCI layouts, or returns "" if
// they are equal. It names the platform and the config field or layer that differs. Layers are
// numbered from 1.
//
// If a layer differs, compare is called with both tar streams to describe how.
func LayoutDifference(first, second string, compare func(first, second io.Reader) (string, error)) (string, error) {
	a, errA := layoutSource{first}.rootDigest()
	b, errB := layoutSource{second}.rootDigest()
	if err := errors.Join(errA, errB); err != nil {
		return "", err
	}
	return describeImageDifference(first, second, [2]string{a, b}, compare)
}

// imageOrIndex can hold either an image manifest or an index.
type imageOrIndex struct {
	Config            v1.Descriptor
	Layers, Manifests []v1.Descriptor
}

func (d *imageOrIndex) readFile(name string) error {
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, d)
}

func describeImageDifference(first, second string, digests [2]string, compare func(first, second io.Reader) (string, error)) (string, error) {
	var a, b imageOrIndex
	if err := errors.Join(a.readFile(blobPath(first, digests[0])), b.readFile(blobPath(second, digests[1]))); err != nil || digests[0] == digests[1] {
		return "", err
	}
	for i := range min(len(a.Manifests), len(b.Manifests)) {
		if one, other := a.Manifests[i], b.Manifests[i]; one.Digest != other.Digest {
			diff, err := describeImageDifference(first, second, [2]string{one.Digest.String(), other.Digest.String()}, compare)
			return fmt.Sprintf("%s: %s", one.Platform, diff), err
		}
	}
	for i := range min(len(a.Layers), len(b.Layers)) {
		one, other := a.Layers[i].Digest.String(), b.Layers[i].Digest.String()
		if one == other {
			continue
		}
		diff, err := describeLayerDifference(blobPath(first, one), blobPath(second, other), compare)
		if errors.Is(err, os.ErrNotExist) { // layouts may omit base layers
			diff, err = "the base images differ", nil
		}
		if err != nil {
			return "", fmt.Errorf("compare layer %d: %w", i+1, err)
		}
		return fmt.Sprintf("layer %d: %s", i+1, diff), nil
	}
	if len(a.Layers) != len(b.Layers) {
		return fmt.Sprintf("the first has %d layers, the second %d", len(a.Layers), len(b.Layers)), nil
	}
	return describeConfigDifference(blobPath(first, a.Config.Digest.String()), blobPath(second, b.Config.Digest.String()))
}

func describeLayerDifference(first, second string, compare func(first, second io.Reader) (string, error)) (string, error) {
	a, err := openLayer(first)
	if err != nil {
		return "", err
	}
	defer a.Close()
	b, err := openLayer(second)
	if err != nil {
		return "", err
	}
	defer b.Close()
	diff, err := compare(a, b)
	if diff == "" && err == nil {
		diff = "holds the same files, written differently"
	}
	return diff, err
}

// openLayer opens a layer file and decompresses it if necessary.
func openLayer(name string) (io.ReadCloser, error) {
	layer, err := tarball.LayerFromFile(name)
	if err != nil {
		return nil, err
	}
	return layer.Uncompressed()
}

func describeConfigDifference(first, second string) (string, error) {
	var fields [2]map[string]json.RawMessage
	for i, name := range []string{first, second} {
		data, err := os.ReadFile(name)
		if err != nil {
			return "", err
		}
		var document map[string]json.RawMessage
		if err := json.Unmarshal(data, &document); err != nil {
			return "", err
		}
		if err := json.Unmarshal(document["config"], &fields[i]); err != nil {
			return "", err
		}
		delete(document, "config")
		maps.Copy(fields[i], document)
	}
	for _, pair := range [][2]map[string]json.RawMessage{{fields[0], fields[1]}, {fields[1], fields[0]}} {
		for _, key := range slices.Sorted(maps.Keys(pair[0])) {
			if !bytes.Equal(pair[0][key], pair[1][key]) {
				return fmt.Sprintf("config: %s is %s and %s", key, fields[0][key], fields[1][key]), nil
			}
		}
	}
	return "", nil
}
