import seatkeeper

try:
    with seatkeeper.checkout("cad") as seat:
        for _ in range(3):
            seat.ensure_valid()
            print("working")
except seatkeeper.SeatkeeperError as error:
    raise SystemExit(f"no license: {error}") from None
