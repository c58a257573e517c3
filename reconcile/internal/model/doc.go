// Package model groups what the mesh should run, and where. The public package compose turns that into declarations.
//
//   - inventory stores nodes, assignments and manifests, and nodehealth tracks which nodes report. cloudjoin joins a rented one.
//   - secrets seals secrets to nodes, and capacity places modules and books their resources.
//   - moduledata records where data is, and moduleversion what ran on it. optionalproviders names the shipped databases.
//   - protection and routeconditions decide and store who may visit a route. hostnames passes a name to another module.
//   - isolation limits an environment's modules, and queue orders a module's changes.
//   - parts splits a declaration into what can be sent by itself, and says what runs. volumes finds the data that a change leaves.
package model
