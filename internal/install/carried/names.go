package carried

import (
	"path"
	"strings"
)

// localHost is the registry host name in references to locally assembled images. It is never looked up
// outside the mesh.
const localHost = "local.mesh"

// Image names that Mesh's own modules use for the foundation servers. The installer moves each name only
// within one release series, because another may be unable to read the server's data.
const (
	InstalledPostgres = localHost + "/postgres:installed"
	InstalledBroker   = localHost + "/rabbitmq:installed"
	InstalledRegistry = "ghcr.io/mesh-control/mesh-registry:1" // used only by the module "registry" of earlier releases
)

// LocalName returns Mesh's own name for the image, such as local.mesh/postgres:17.
func (i Image) LocalName() string {
	if i.Reference == BusyboxReference {
		return localHost + "/busybox:1"
	}
	return localHost + "/" + path.Base(i.Reference)
}

// InstalledName returns the fixed name by which Mesh's own modules refer to the image of a server
// or the registry, such as local.mesh/postgres:installed. It returns "" for other images.
func (i Image) InstalledName() string {
	if i.Reference == RegistryReference {
		return InstalledRegistry
	}
	repository, _, _ := strings.Cut(i.LocalName(), ":")
	if name := repository + ":installed"; name == InstalledPostgres || name == InstalledBroker || IsOptionalProvider(path.Base(repository)) {
		return name
	}
	return ""
}

// Language returns the language of a toolchain image, or "" for other images.
func (i Image) Language() string {
	repository, _, _ := strings.Cut(i.Reference, ":")
	return map[string]string{ToolchainReference: "go", NodeReference: "node", RustReference: "rust", PythonReference: "python"}[repository]
}
