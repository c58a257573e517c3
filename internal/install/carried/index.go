package carried

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/files"
)

// indexFile is the name of the file that lists the images in a cache directory.
const indexFile = "images.json"

// WriteIndex records the images of a cache directory for [ReadIndex]. It stores relative paths, so the
// directory can be moved.
func WriteIndex(cache string, images []Image) error {
	index := make([]Image, len(images))
	for i, image := range images {
		relative, err := filepath.Rel(cache, image.Dir)
		if err != nil || !filepath.IsLocal(relative) {
			return fmt.Errorf("write image index: image directory %s is not in cache directory %s", image.Dir, cache)
		}
		index[i] = Image{Reference: image.Reference, Dir: relative}
	}
	return files.WriteJSON(filepath.Join(cache, indexFile), index)
}

// ReadIndex returns the images listed in dir's index, or nil if there is no index.
func ReadIndex(dir string) ([]Image, error) {
	var index []Image
	err := files.ReadJSON(filepath.Join(dir, indexFile), &index)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read image index: %w", err)
	}
	for i := range index {
		if !filepath.IsLocal(index[i].Dir) {
			return nil, fmt.Errorf("read image index: %s: path %q is outside the directory", indexFile, index[i].Dir)
		}
		index[i].Dir = filepath.Join(dir, index[i].Dir)
	}
	return index, nil
}
