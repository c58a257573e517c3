// Command mesh-controller is the mesh's control plane. It serves the HTTPS API, composes and pushes
// declarations, requests builds and stores their results.
package main

import "github.com/mesh-control/mesh/controller"

func main() { controller.Main() }
