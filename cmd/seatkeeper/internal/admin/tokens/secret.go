package tokens

import (
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// maxSecretFile limits the file of --from-file.
const maxSecretFile = 4 << 10

var tokenText = lazyregexp.New(`^skt_[0-9a-f]{16}_[0-9a-f]{64}$`)

func addFromFile(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "from-file", "", "read the new access token from this file instead of generating it, so that the command can be repeated")
	cli.Stdio.Mark(cmd, "from-file")
}

// newSecret generates an access token, or reads it from a file. It returns the text only of a generated token.
func newSecret(a *cli.App, file string) (text, id string, digest []byte, err error) {
	if file == "" {
		text, id, digest = cli.MintToken()
		return text, id, digest, nil
	}

	data, err := a.ReadFile(file, maxSecretFile)
	if err != nil {
		return "", "", nil, err
	}
	given := plaintext.Value(data)
	if !tokenText().MatchString(given) {
		return "", "", nil, cli.Usagef("the file of --from-file does not contain an access token: write skt_ID_SECRET into it, " +
			"where ID is 16 and SECRET is 64 random hexadecimal digits in lower case")
	}
	id, sum, _ := access.Parse(given)
	return "", id, sum[:], nil
}
