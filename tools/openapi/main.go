// Command openapi writes the OpenAPI document of the HTTP API and the reference page of the manual.
//
// grpc-gateway's generator describes the routes and messages as Swagger 2.0, but it does not know the server's error
// responses, roles, encoding of unset fields or hand-written routes. This command adds them and writes OpenAPI 3.0.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/goccy/go-yaml"
)

func main() {
	if len(os.Args) != 5 {
		fmt.Fprintln(os.Stderr, "usage: openapi SWAGGER.json BASE.yaml OPENAPI.json REFERENCE.md (or run make gen)")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2], os.Args[3], os.Args[4]); err != nil {
		fmt.Fprintln(os.Stderr, "openapi:", err)
		os.Exit(1)
	}
}

func run(swaggerFile, baseFile, documentFile, referenceFile string) error {
	var generated swagger
	var doc document
	if err := errors.Join(read(swaggerFile, &generated, json.Unmarshal), read(baseFile, &doc, unmarshalYAML)); err != nil {
		return err
	}
	if err := doc.complete(&generated); err != nil {
		return err
	}
	text, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(documentFile, append(text, '\n'), 0o644), os.WriteFile(referenceFile, reference(&doc), 0o644))
}

func read(file string, into any, unmarshal func([]byte, any) error) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := unmarshal(data, into); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

func unmarshalYAML(data []byte, into any) error {
	data, err := yaml.YAMLToJSON(data)
	if err != nil {
		return err
	}
	return strictDecoder(data).Decode(into)
}

// strictDecoder refuses unknown keys, so that an OpenAPI keyword that this command lacks is not silently dropped.
func strictDecoder(data []byte) *json.Decoder {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	return d
}
