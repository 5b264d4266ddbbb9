use super::{Environment, region_of};
use object_store::ClientOptions;
use object_store::aws::AmazonS3;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

/// Opens no connection, and fails each request with the name of its host.
#[derive(Debug)]
struct Offline;

impl HttpConnector for Offline {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Offline))
    }
}

#[async_trait::async_trait]
impl HttpService for Offline {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        Err(HttpError::new_boxed(
            HttpErrorKind::Unknown,
            request.uri().host().unwrap().into(),
        ))
    }
}

fn store(variables: &[(&str, &str)]) -> Result<AmazonS3, String> {
    let all = [("AWS_METADATA_ENDPOINT", "http://instance.invalid")]
        .iter()
        .chain(variables);
    let environment = Environment(
        all.map(|&(name, value)| (name.into(), value.into()))
            .collect(),
    );
    let builder = environment.builder()?.with_bucket_name("b");
    Ok(builder.with_http_connector(Offline).build().unwrap())
}

async fn key(store: &AmazonS3) -> String {
    match store.credentials().get_credential().await {
        Ok(key) => format!(
            "{} {} {}",
            key.key_id,
            key.secret_key,
            key.token.as_deref().unwrap_or("-")
        ),
        Err(error) => crate::errors::cause(&error),
    }
}

#[tokio::test]
async fn each_source_of_credentials_overrides_the_ones_before() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    let file = home.path().join(".aws/credentials");
    let profiles = "\u{feff}[default]\r\naws_access_key_id = a # b\r\n#aws_access_key_id = x\r\n\
        aws_secret_access_key=b=\r\n[ other ] ; c\nAWS_ACCESS_KEY_ID=c\naws_secret_access_key=d#;\t; x\naws_session_token=e";
    std::fs::write(&file, profiles).unwrap();
    let mut variables = Vec::new();
    for (name, value, expected) in [
        ("AWS_ROLE_ARN", "role", "instance.invalid"),
        ("HOME", home.path().to_str().unwrap(), "a b= -"),
        ("AWS_PROFILE", "other", "c d#; e"),
        ("AWS_ENDPOINT_URL_STS", "https://sts.invalid", "c d#; e"),
        (
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            file.to_str().unwrap(),
            "sts.invalid",
        ),
        ("ACCESS_KEY_SECRET", "g", "sts.invalid"),
        ("ALIYUN_OSS_ACCESS_KEY_ID", "f", "f g -"),
        ("ACCESS_KEY_ID", "h", "h g -"),
        ("AWS_SESSION_TOKEN", "k", "h g -"),
        ("AWS_ACCESS_KEY", "i", "h g -"),
        ("AWS_SECRET_KEY", "j", "i j k"),
        ("AWS_ACCESS_KEY_ID", "l", "l j k"),
    ] {
        variables.push((name, value));
        assert_eq!(key(&store(&variables).unwrap()).await, expected, "{name}");
    }
    assert!(store(&[("AWS_EC2_METADATA_DISABLED", "true")]).is_err());

    let renewed = store(&[("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap())]).unwrap();
    std::fs::write(&file, profiles.replace("b=", "new")).unwrap();
    assert_eq!(key(&renewed).await, "a new -");
}

#[test]
fn the_region_comes_from_the_name_of_an_aws_endpoint() {
    for (host, region) in [
        ("s3.eu-west-3.amazonaws.com:443/", Some("eu-west-3")),
        ("s3-eu-west-1.amazonaws.com", Some("eu-west-1")),
        (
            "s3-fips.dualstack.us-gov-west-1.amazonaws.com",
            Some("us-gov-west-1"),
        ),
        ("s3.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
        (
            "bucket.vpce-1-a.s3.us-east-2.vpce.amazonaws.com",
            Some("us-east-2"),
        ),
        ("s3.amazonaws.com", None),
        ("s3-external-1.amazonaws.com", None),
        ("s3.eu-west-1.example.com", None),
    ] {
        assert_eq!(
            region_of(&format!("https://{host}")).as_deref(),
            region,
            "{host}"
        );
    }
}
