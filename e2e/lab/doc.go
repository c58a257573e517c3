// Package lab tests a mesh of three simulated machines: the control plane runs on m1, and m2 and m3 have
// joined it. The tests share the lab and run sequentially, so each must leave it healthy.
//
// Set MESH_TEST_LAB to the name of a running lab with a mesh to use that lab and leave it running.
package lab
