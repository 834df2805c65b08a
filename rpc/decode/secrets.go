package decode

import (
	"reflect"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// credential matches an access token, a connection string or a join token. It is stricter than connection.Redact,
// because a false match would change a real name, such as "riskc_model_validation_2026", or the random
// text of a borrow token.
var credential = lazyregexp.New(`(?i)skt_[0-9a-f]{16}_[0-9a-f]{32,}|(?:^|[^\w.-])sk[cj]_[\w-]{64,}`)

// minCredential is the length of the shortest match of credential.
const minCredential = 53

// HideCredentials replaces the credentials that a caller has put into a request's text fields by mistake, so that they
// are never stored. It uses package reflect, which unlike protoreflect does not allocate.
func HideCredentials(req any) {
	if _, ok := req.(*pb.TokenRevokeRequest); ok {
		return // its handler explains the mistake
	}
	hideIn(reflect.ValueOf(req))
}

func hideIn(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		if text := v.String(); len(text) >= minCredential && strings.Contains(text, "_") && credential().MatchString(text) {
			v.SetString(credential().ReplaceAllStringFunc(text, connection.Redact))
		}
	case reflect.Pointer, reflect.Interface:
		hideIn(v.Elem())
	case reflect.Slice:
		if kind := v.Type().Elem().Kind(); kind == reflect.String || kind == reflect.Pointer {
			for i := range v.Len() {
				hideIn(v.Index(i))
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanSet() && !isSecret(v, i) {
				hideIn(field)
			}
		}
	}
}

// isSecret reports whether a field is meant to hold a secret, of which only a digest is stored. A session's may be any text.
func isSecret(message reflect.Value, i int) bool {
	if field := message.Field(i); field.Kind() != reflect.String || field.Len() < minCredential {
		return false
	}
	name := message.Type().Field(i).Name
	return name == "SessionSecret" || name == "Secret" && message.Type() == reflect.TypeFor[pb.TokenCreateRequest]()
}
