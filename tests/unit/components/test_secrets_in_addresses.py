"""A secret in any usual form of address is recognized and hidden."""

import time

import pytest
from sluice_base.masking import hide_passwords
from sluice_components.credentials import has_password, shows_secret, strip_login
from sluice_core import text

KEY = "Zx81Qw7Tide93"


@pytest.mark.parametrize(
    "address",
    [
        f"https://shop.blob.example/box/a.csv?sv=2024-05-04&sig={KEY}%3D&sp=r",
        f"https://sheets.example/v4/values?key={KEY}",
        f"https://shop.s3.example/a.csv?X-Amz-Expires=60&X-Amz-Signature={KEY}",
        f"https://api.example/rows?subscription-key={KEY}",
        f"https://api.example/rows?code={KEY}{KEY}==",
        f"https://api.example/rows#access_token={KEY}",
        f"https://{KEY}:@api.example/rows",
        f"mssql+pyodbc://reader@dsn?PWD={KEY}",
        f"mssql+pyodbc:///?odbc_connect=UID%3Dreader%3BPWD%3D{KEY}%3BEncrypt%3Dyes",
        f"mssql+pyodbc:///?odbc_connect=Pwd%3D%7Ba%3B{KEY}%7D",
        f"mssql+pyodbc:///?odbc_connect=UID=reader; PWD={{a; {KEY}}}",
        f"https://store.example/a;AccountKey={KEY}==;EndpointSuffix=example",
        f"postgresql://db.example/shop?password=a;{KEY}#&sslmode=require",
        f"jdbc:sqlserver://db.example;user=reader;password={KEY}",
        f"postgresql://reader:a/b#{KEY}@db.example/shop",
        f"postgresql://reader:{KEY}://{KEY}@db.example/shop",
        f"https://api.example/rows?refresh_jwt={KEY}",
    ],
)
def test_a_literal_secret_is_recognized_and_hidden(address):
    assert shows_secret(address)
    assert has_password(address)
    for hide in (hide_passwords, strip_login, text.hide_passwords):
        assert KEY not in hide(address)


@pytest.mark.parametrize(
    "query",
    [
        "key=customer_id",
        "key=CUSTOMER_ID",
        "key=exports/sales2024.csv",
        "key=2024-05-04",
        "sig=0.05&code=DE-BY-0815&sort_key=a1b2c3d4&account_key=4711",
        "key=$SHOP_KEY&sig=${SHOP_SIG}",
        "odbc_connect=UID%3Dreader%3BPWD%3D$SHOP_PASSWORD%3BEncrypt%3Dyes",
        "odbc_connect=UID=reader;PWD=$SHOP_PASSWORD;Encrypt=yes",
        "private_key_file=/keys/a.p8&email=ann@shop.example",
    ],
)
def test_an_ordinary_parameter_or_a_variable_is_not_a_secret(query):
    address = f"https://api.example:8443/rows?{query}"
    assert not shows_secret(address)
    assert strip_login(address) == address


def test_variables_in_the_user_information_are_not_secrets():
    assert not shows_secret("https://$SHOP_KEY:@api.example/rows")
    assert not shows_secret("postgresql://reader:${SHOP_PASSWORD}@db.example/shop")


@pytest.mark.parametrize(
    "address",
    [
        f"ann:{KEY}@db/shop",
        f"ann:{KEY}@db.example",
        f"ann:p@{KEY}@10.0.0.7:5432",
        f"ann:{KEY}@tcp(db:3306)/shop",
        f"ann:{KEY}@files.example/a.csv",
        f"ann@corp:12/{KEY}@db/shop",
        f"postgresql:/ann:{KEY}@db/shop",
        f"jdbc:oracle:thin:scott/{KEY}@db:1521/shop",
        f"jdbc:oracle:thin:scott/{KEY}@(DESCRIPTION=(ADDRESS=(HOST=db)))",
        f"scott/{KEY}@//db:1521/shop",
        f"password={KEY} host=db",
        f"host=db password = 'a {KEY}' dbname=shop",
        f"host=db password=a&{KEY}",
        f"Pwd=a {KEY};Server=db",
        f"jdbc:db2://db:50000/shop:password={KEY};",
        f"postgresql://db/shop?options=-c%20password%3D{KEY}",
        f"postgresql://ann:{KEY} and {KEY}@db/shop",
        f"postgresql://ann:12 {KEY}@db/shop",
        f"postgresql://ann:1234/{KEY}@db/shop",
        f"postgresql://ann:p@ss/{KEY}@db/shop",
        f"postgresql://ann@corp:{KEY}/a@db/shop",
        f"https://ann:12/{KEY}@api.example/rows",
        f"redis://:{KEY}@db",
        *(
            f"https://api.example/rows?x=1&{name}={KEY}{KEY}"
            for name in (
                *("rlkey", "wskey", "serviceKey", "master_key", "registrationkey", "shopKey"),
                *("tempauth", "bearer", "appcode", "pat", "credential", "sessionid"),
            )
        ),
    ],
)
def test_a_secret_in_any_form_is_recognized_and_hidden(address):
    assert shows_secret(address)
    assert KEY not in strip_login(address)
    for hide in (hide_passwords, text.hide_passwords):
        assert KEY not in hide(address)
        if "://" not in address and " " not in address and address != f"ann:{KEY}@db.example":
            assert KEY not in hide(f"cannot open '{address}': no such file")


@pytest.mark.parametrize(
    "address",
    [
        "exports/ann@corp.example/a.csv",
        "sales:eu@north",
        "sales:eu@north/*.csv",
        "logo:dark@web.parquet",
        "./sales:eu@north/2024",
        "my exports:v2@home/a.csv",
        "run-2024-05-04T10:30@eu.example/a.csv",
        "C:\\Users\\ann@corp.example\\a.csv",
        "days/password=no/a.csv",
        "password_reset=true/a.csv",
        "models:/churn@champion",
        "registry:5000/shop/image@sha256:1234abcd",
        "git@git.example:shop/data",
        "mailto:ann@corp.example",
        "jdbc:oracle:thin:@db:1521/shop",
        "jdbc:sqlserver://db:1433;user=ann@corp",
        "postgresql://db:5432/shop?user=ann@corp",
        "postgresql://a:5432,b:5432/shop?user=ann@corp",
        "http://localhost:8080/users/ann@shop.example/orders",
        "http://api:80/users/ann@shop.example/orders",
        "http://api:$PORT/users/ann@shop.example",
        "http://[::1]:8080/a@b",
        "s3://bucket/my files/a:b@2x.csv",
        "https://api.example/a?session_key=9158&service_key=billing&pat=12345",
        f"https://api.example/a?startKey={KEY}{KEY}&prior_authorization=approved",
        "https://api.example/a?sessionId=50c9509d-22c7-4a22-a47d-8c48425ef4a7",
        "host=db password=$SHOP_PASSWORD dbname=shop",
    ],
)
def test_an_ordinary_address_or_path_is_unchanged(address):
    assert not shows_secret(address)
    assert strip_login(address) == address


@pytest.mark.parametrize(
    "message",
    [
        "http://mlflow:5000: unavailable; contact ann@corp.example",
        "postgresql://db:5432/shop is closed for ann@corp.example",
        "INFO:sluice:resolved models:/churn@champion for oidc:ann@corp.example",
        '{"url":"http://mlflow","by":"ann@corp.example"}',
        "use 'postgresql://writer:$SHOP_PASSWORD@host/shop'",
    ],
)
def test_a_message_without_a_secret_is_unchanged(message):
    assert hide_passwords(message) == text.hide_passwords(message) == message


@pytest.mark.parametrize(
    "part", ["a://b:c", "a:a=", "a:a@", "a/a ", ";key={", "?akey=a", " pwd='", ";pwd=a b", "a"]
)
def test_the_time_is_linear_in_the_length(part):
    def measure(length):
        written = f"x://@ {part * (length // len(part))}"
        began = time.thread_time()
        shows_secret(written)
        hide_passwords(written)
        return time.thread_time() - began

    assert measure(40_000) < 25 * measure(4_000) + 0.05
