// Package engine is the builder's container engine client. It loads toolchain images and runs one-off
// containers.
//
// It negotiates the Docker API version, so it works with both Docker and Podman. Files are copied through the
// archive API instead of bind mounts, because a builder that runs in a container shares no directory with the
// engine.
//
// Every object is named or labelled after its builder and removed after use. [Engine.Sweep] removes the
// objects that a crashed builder left behind.
package engine
