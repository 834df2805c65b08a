// Package strictyaml decodes the YAML that people write, config files and policies. It refuses
// unknown keys and reports each problem with its line and column.
package strictyaml
