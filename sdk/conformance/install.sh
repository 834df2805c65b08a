#!/usr/bin/env bash
# Usage: install.sh LANGUAGE PLATFORM
# Installs a package that "make sdk" built into the current directory, which must be empty. It follows
# the package's README and creates the programs ./example and ./driver. The example gets the key in VENDOR_KEY.
set -euo pipefail
sdk=$(cd "$(dirname "$0")/.." && pwd)
packages=$sdk/../bin/clients
prefix=$packages/$2
strict=(-Wall -Wextra -Wpedantic -Werror "-I$prefix/include")

# launcher NAME COMMAND... writes an executable script NAME that runs COMMAND.
launcher() {
  printf '#!/usr/bin/env bash\nexec %s "$@"\n' "$(printf '%q ' "${@:2}")" >"$1"
  chmod +x "$1"
}

# with_key FILE copies an example into the current directory, and fills in the vendor's key.
with_key() { sed "s|YOUR_PUBLIC_KEY|$VENDOR_KEY|" "$1" >"$(basename "$1")"; }

case $1 in
c)
  read -ra flags <<<"$(PKG_CONFIG_PATH=$prefix/lib/pkgconfig pkg-config --cflags --libs seatkeeper)"
  flags+=("-Wl,-rpath,$prefix/lib")
  with_key "$prefix/example.c"
  cc "${strict[@]}" -std=c99 -o example example.c "$prefix/lib/libseatkeeper.a"
  cc "${strict[@]}" -o driver "$sdk/c/test/driver.c" "${flags[@]}"
  # Use -no-pie, because older sanitizers crash at random on systems with 32 bits of address randomization.
  cc "${strict[@]}" -g -no-pie -fsanitize=address,undefined -o library_test "$sdk/c/test/library_test.c" "${flags[@]}"
  cc -Wall -Werror "-I$prefix/include" -o measure "$sdk/c/test/footprint.c"
  launcher footprint env -u GOGC "$PWD/measure" "$prefix/lib/libseatkeeper.so"
  ;;
cpp)
  with_key "$prefix/example.cpp"
  cmake -S "$sdk/cpp/test" -B . "-DCMAKE_PREFIX_PATH=$prefix"
  cmake --build .
  ;;
python)
  python3 -m venv --without-pip venv
  "$sdk/../bin/tools/python/bin/pip" --python venv install --no-index --find-links "$packages" seatkeeper
  with_key "$sdk/python/example.py"
  launcher example "$PWD/venv/bin/python" "$PWD/example.py"
  launcher driver "$PWD/venv/bin/python" -X utf8 "$sdk/python/tests/driver.py"
  launcher test_package "$PWD/venv/bin/python" "$sdk/python/tests/test_package.py"
  launcher workers "$PWD/venv/bin/python" "$sdk/python/tests/workers.py"
  ;;
node)
  npm install --prefix . --prefer-offline --ignore-scripts --no-audit --no-fund "$packages"/seatkeeper-*.tgz
  with_key "$sdk/node/example.mjs"
  cp "$sdk"/node/test/*.mts .
  "$sdk/node/node_modules/.bin/tsc" --strict --skipLibCheck --target es2022 --lib es2022 --module node16 \
    --typeRoots "$sdk/node/node_modules/@types" ./*.mts
  launcher example node "$PWD/example.mjs"
  launcher driver node "$PWD/driver.mjs"
  launcher workers node "$PWD/workers.mjs"
  ;;
java)
  with_key "$sdk/java/Example.java"
  javac -encoding UTF-8 -Xlint:all -Werror -cp "$packages/*" -d . Example.java "$sdk/java/test/Driver.java"
  launcher example java -cp "$packages/*:$PWD" Example
  launcher driver java -cp "$packages/*:$PWD" Driver
  ;;
dotnet)
  cp -R "$sdk/dotnet" sources
  (cd sources/example && with_key "$sdk/dotnet/example/Program.cs")
  for project in example test; do
    NUGET_PACKAGES=$PWD/nuget dotnet build "sources/$project" --disable-build-servers --source "$packages" -o built
  done
  launcher example dotnet "$PWD/built/Example.dll"
  launcher driver dotnet "$PWD/built/Driver.dll"
  ;;
wine)
  with_key "$prefix/example.c"
  x86_64-w64-mingw32-gcc "${strict[@]}" -static -o example.exe example.c "$prefix/lib/libseatkeeper.a" -lpthread
  x86_64-w64-mingw32-gcc "${strict[@]}" -o driver.exe "$sdk/c/test/driver.c" "-L$prefix/lib" -lseatkeeper
  cp "$prefix/lib/libseatkeeper.dll" .
  wine=(env "WINEPREFIX=$PWD/wine" WINEDEBUG=-all "WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe=")
  launcher uninstall "${wine[@]}" wineserver -k
  mkdir wine
  "${wine[@]}" wineserver -p60
  "${wine[@]}" wine wineboot --init
  random=wine/drive_c/windows/system32/bcryptprimitives.dll
  [ -e $random ] || x86_64-w64-mingw32-gcc -shared -o $random "$sdk/c/test/wine_prng.c"
  launcher example "${wine[@]}" wine "$PWD/example.exe"
  launcher driver "${wine[@]}" wine "$PWD/driver.exe"
  launcher start "${wine[@]}" wine
  launcher reg "${wine[@]}" wine reg
  ;;
qemu)
  with_key "$prefix/example.c"
  for source in example.c "$sdk/c/test/driver.c"; do
    name=$(basename "$source" .c)
    aarch64-linux-gnu-gcc "${strict[@]}" -o "$name.arm64" "$source" "-L$prefix/lib" -lseatkeeper "-Wl,-rpath,$prefix/lib"
    launcher "$name" qemu-aarch64 -L /usr/aarch64-linux-gnu "$PWD/$name.arm64"
  done
  ;;
esac
