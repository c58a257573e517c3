package layer

import "path"

// Locate returns the name in the volume of a name that is relative to the kept path.
func (v Volume) Locate(name string) string {
	if v.holdsFile() {
		return path.Join(fileDirectory, path.Base(v.Path), name)
	}
	return name
}
